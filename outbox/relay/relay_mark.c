#include "outbox/relay/relay_mark_int.h"

enum { NEXT_READ = -1, WHOLE_US = 60 * 1000 * 1000 };

int64_t relay_mark_after(struct relay_mark *mark, int64_t now_us)
{
    if (now_us < mark->whole_us) {
        return mark->low;
    }
    mark->whole_us = now_us + WHOLE_US;
    return 0;
}

// What a read says of the next transaction may name one that is open already: only that the highest
// one that has ended was the one before. The delete of the marked batch is a transaction later than
// all that drew a smaller sequence, so the read after it names a later one still.
void relay_mark_move(struct relay_mark *mark, int64_t last_seq, int64_t open_xid, int64_t next_xid)
{
    if (mark->next_xid == NEXT_READ) {
        mark->next_xid = next_xid;
    } else if (mark->next_xid != 0 && open_xid >= mark->next_xid && last_seq >= mark->next) {
        mark->low = mark->next;
        mark->next_xid = 0;
    }
    if (mark->next_xid == 0) {
        mark->next = last_seq;
        mark->next_xid = NEXT_READ;
    }
}
