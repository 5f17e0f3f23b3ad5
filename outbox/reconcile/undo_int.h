// outbox/reconcile/undo_int.h: what cancelled runs want undone (on_cancel). Private to outbox.
#ifndef HOLDFAST_OUTBOX_RECONCILE_UNDO_INT_H
#define HOLDFAST_OUTBOX_RECONCILE_UNDO_INT_H

#include "base/text.h"
#include "fence/poll_filter.h"
#include "outbox/dispatch/dispatch_int.h"

struct undoing {
    struct outbox *outbox;
    struct fence *lane;
    int64_t look_us; // not before
    int64_t eager_until_us;
    bool told;       // in this look: why something could not be registered
    // Where the last look stopped, because there was more. Empty: the next one begins anew.
    struct text after_tool, after_operation;
    struct poll poll;
};

// Registers what is due, once a second, and more often after it found something.
// Thread: reconcile.
void undo_look(struct undoing *u, struct arena *arena);
// Lets a rollback go on at once if the call, whose success is recorded, is one of its
// compensations. Thread: settle.
void undo_note_settled(const struct dispatch *d);
void undo_end(struct undoing *u);

// Can the declared requests of undoing tools be made at all? False: a sentence that names the tool
// in ret_reason (static).
MUST_CHECK bool undo_can_be_told(const struct config *config, const char **ret_reason);

#endif
