// The signals that the entries of a journal have received. Results live in the arena. Threads: any.
#ifndef HOLDFAST_SCHEMAS_MESSAGES_JOURNAL_SIGNALS_H
#define HOLDFAST_SCHEMAS_MESSAGES_JOURNAL_SIGNALS_H

#include "schemas/messages/journal.h"

// The name of the signal that the entry has received, or the null span.
struct span journal_received_signal(const struct json_value *entry);

// {name: count} of the signals that the kept entries have received. The SQL functions
// signals_after_cut() and rewind_signals() act on it.
struct json_node *journal_kept_signals(const struct journal_entry *entries, size_t n,
                                       struct json_builder *b, struct arena *arena);

#endif
