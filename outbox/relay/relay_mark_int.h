// outbox/relay/relay_mark_int.h: from where a shard's events are read, so that the dead versions of
// deleted rows are spared. A sequence is drawn before its transaction commits: a smaller one may
// still appear until every transaction has ended that was open when the mark was read. Pure.
// Thread: its owner's.
#ifndef HOLDFAST_OUTBOX_RELAY_RELAY_MARK_INT_H
#define HOLDFAST_OUTBOX_RELAY_RELAY_MARK_INT_H

#include <stdbool.h>
#include <stdint.h>

// Zero: everything is read.
struct relay_mark {
    int64_t low;      // nothing at or before it can still come
    int64_t next;     // the next one, once all transactions before next_xid have ended
    int64_t next_xid; // 0: there is none; NEXT_READ: as the next read will say
    int64_t whole_us; // when everything is read again, in case that this reckoning was wrong
};

// Behind which sequence to read now.
int64_t relay_mark_after(struct relay_mark *mark, int64_t now_us);
// A batch was published and deleted: its last sequence, and what was said when it was read (see
// events_read.sql).
void relay_mark_move(struct relay_mark *mark, int64_t last_seq, int64_t open_xid, int64_t next_xid);

#endif
