/* What an undo is told about the call that it reverses. Private to outbox. */
#ifndef HOLDFAST_OUTBOX_DISPATCH_UNDONE_INT_H
#define HOLDFAST_OUTBOX_DISPATCH_UNDONE_INT_H

#include "fence/calls/undone.h"
#include "outbox/dispatch/dispatch_int.h"
#include "schemas/messages/undo.h"

/* The call as its service saw it. The key is null if this pod lacks the tool's key_secret.
 * `undo_tool` stands in for a tool that this pod does not declare. */
struct undo_source undone_source(struct outbox *outbox, const struct undone_call *call,
                                 const struct tool *undo_tool, struct arena *arena);

/* Sets *ret to the field `undone` of a tool function's invoke or lookup, as JSON text, or to the
 * null span if the operation undoes no call. `declaration` is that of its claim. Returns why the
 * function cannot be called now, or the null span. */
MUST_CHECK struct span undone_load(struct outbox *outbox, struct fence *lane,
                                   const struct tool *tool, struct span operation_id,
                                   struct span declaration, struct arena *arena, struct span *ret);

#endif
