// Binds admin_endings().
#include "fence/calls/endings.h"

struct selected {
    struct uuid runs;
};

static const struct db_param params[] = {DB_ITEM(0, struct selected, runs)};
#define COLUMN(member) DB_COLUMN(struct ending_row, member)
static const struct db_column columns[] = {
    COLUMN(item), COLUMN(tenant_id), COLUMN(task_id),  COLUMN(handler),
    COLUMN(type), COLUMN(epoch),     COLUMN(revision), COLUMN(timeline),
    COLUMN(at),   COLUMN(body),      COLUMN(details),
};
const struct db_call read_endings = DB_CALL("admin_endings", params, columns, DB_READ);
