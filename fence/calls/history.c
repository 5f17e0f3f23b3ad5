#include "fence/calls/history.h"

#include "fence/fence_int.h"
#include "schemas/messages/journal.h"

struct history_in {
    struct uuid run_id;
    int64_t revision;
    struct db_int since, seen;
};

struct history_row {
    enum outcome outcome;
    struct json_span operations, journal, earlier;
    struct db_texts open;
    int64_t bytes;
};

static const struct db_param params[] = {
    DB_ITEM_AS("run_ids", 0, struct history_in, run_id),
    DB_ITEM_AS("revisions", 0, struct history_in, revision),
    DB_ITEM(0, struct history_in, since),
    DB_ITEM_AS("open_items", 1, struct fence_wait, item),
    DB_ITEM_AS("open_ids", 1, struct fence_wait, operation_id),
    DB_ITEM(0, struct history_in, seen),
};
#define COLUMN(member) DB_COLUMN(struct history_row, member)
static const struct db_column columns[] = {
    COLUMN(outcome), COLUMN(operations), COLUMN(journal),
    COLUMN(earlier), COLUMN(open),       COLUMN(bytes),
};
static const struct db_call call = DB_CALL("step_history", params, columns, DB_READ);

static enum outcome fetch(struct fence *f, const struct fence_history *items, size_t n,
                          struct arena *arena, struct history_row **ret)
{
    size_t open_n = 0;
    for (size_t i = 0; i < n; i++)
        open_n += items[i].open.n;
    struct history_in *runs = arena_array(arena, n, sizeof(*runs));
    struct fence_wait *open = arena_array(arena, open_n + 1, sizeof(*open));
    const struct db_group groups[] = {{runs, n}, {open, open_n}};
    for (size_t i = 0; i < n; i++) {
        runs[i] = (struct history_in){items[i].row->run_id, items[i].row->revision, items[i].since,
                                      items[i].seen};
        for (size_t k = 0; k < items[i].open.n; k++)
            *open++ = (struct fence_wait){(int32_t)i + 1, items[i].open.v[k]};
    }
    size_t row_n = 0;
    enum outcome o = fence_call(f, &call, NULL, groups, arena, (void *)ret, &row_n);
    return o == OUTCOME_OK && row_n != n ? OUTCOME_DB_BUG : o;
}

enum outcome fence_history(struct fence *f, struct fence_history *items, size_t n,
                           int64_t max_bytes, struct arena *arena)
{
    size_t done = 0;
    int64_t loaded = 0;
    while (done < n && (done == 0 || loaded < max_bytes)) {
        struct history_row *got = NULL;
        enum outcome o = fetch(f, items + done, n - done, arena, &got);
        if (o != OUTCOME_OK)
            return o;
        for (; done < n && got->outcome != OUTCOME_BUSY; done++, got++) {
            struct fence_history *item = &items[done];
            item->outcome = got->outcome;
            item->open = got->open;
            item->bytes = got->bytes;
            loaded += got->outcome == OUTCOME_OK ? got->bytes : 0;
            item->row->operations = got->operations;
            item->row->journal = got->journal;
            item->row->earlier = got->earlier;
            sealed_open_history(fence_seal(f), item->row, arena);
            item->row->journal.text = journal_for_sdk(item->row->journal.text, arena);
        }
    }
    for (; done < n; done++)
        items[done].outcome = OUTCOME_BUSY;
    return OUTCOME_OK;
}
