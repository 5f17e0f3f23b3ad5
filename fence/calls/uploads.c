#include "fence/calls/uploads.h"

#define IN(member) DB_SCALAR(struct upload_in, member)
static const struct db_param store[] = {IN(id), IN(tenant), IN(task), IN(content)};
static const struct db_param identity[] = {IN(id), IN(tenant), IN(task)};
static const struct db_param finish[] = {IN(id), IN(tenant), IN(task), IN(keep)};
static const struct db_column answer[] = {DB_COLUMN(struct upload_row, outcome)};
static const struct db_column stored[] = {DB_COLUMN(struct upload_row, outcome),
                                          DB_COLUMN(struct upload_row, content)};

const struct db_call call_upload_store = DB_CALL("upload_store", store, answer, 0);
const struct db_call call_upload_read = DB_CALL("upload_read", identity, stored, DB_READ);
const struct db_call call_upload_finish = DB_CALL("upload_finish", finish, answer, 0);

struct span upload_place(const struct upload_in *upload, struct arena *arena)
{
    char id[UUID_TEXT_SIZE];
    return span_of(arena_printf(arena, "upload/%.*s/%s", SPAN_ARG(upload->tenant),
                                uuid_format(upload->id, id)));
}
