#ifndef HOLDFAST_SCHEMAS_MESSAGES_DEAD_LETTER_H
#define HOLDFAST_SCHEMAS_MESSAGES_DEAD_LETTER_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "schemas/messages/message.h"

/*
 * A dead letter is the record unchanged (key, value, its headers) with headers behind them that say
 * why. A value too large for the broker is left out: its size and digest are told, and its origin
 * is where it can be read. Threads: any.
 */

#define DEAD_LETTER_TOPIC "original_topic"
#define DEAD_LETTER_PARTITION "original_partition"
#define DEAD_LETTER_OFFSET "original_offset"
#define DEAD_LETTER_TIMESTAMP "original_timestamp"
#define DEAD_LETTER_REASON "reason"
#define DEAD_LETTER_DETAIL "detail"
#define DEAD_LETTER_TRIED "tried"
#define DEAD_LETTER_OMITTED "omitted" /* bytes and digest of a value that is not in the letter */

struct dead_letter {
    struct span key;
    struct span value;
    const struct raw_header *headers; /* the record's own, then ours */
    size_t n_headers;
};

/* All reasons there are: those of a record that cannot be read, under the names of enum
 * reject_reason, then the others. docs/reference/messages.md lists them; a test compares. */
enum dead_reason {
#define REJECT(ID, word, meaning) DEAD_##ID,
#include "schemas/messages/reject.tbl.h"
#undef REJECT
#define DEAD_LETTER(ID, word, topics, meaning) DEAD_##ID,
#include "schemas/messages/dead_letter.tbl.h"
#undef DEAD_LETTER
    DEAD_REASONS
};
enum dead_reason dead_reason_of(enum reject_reason reason);
const char *dead_reason_word(enum dead_reason reason); /* static */
const char *dead_reason_meaning(enum dead_reason reason);
/* Of which topics' records, without the prefix. */
const char *dead_reason_topics(enum dead_reason reason);

/* detail is a sentence; max_bytes of the value, 0: no limit. */
void dead_letter_encode(const struct raw_record *record, enum dead_reason reason,
                        struct span detail, int tried, size_t max_bytes, struct arena *arena,
                        struct dead_letter *ret);

/* What the headers of a letter say; the last of a name counts. */
struct dead_letter_facts {
    struct span topic;
    int32_t partition;
    int64_t offset;
    int64_t timestamp_ms;
    struct span reason;
    struct span detail;
    int32_t tried;
    bool omitted;
};
MUST_CHECK bool dead_letter_decode(const struct raw_header *headers, size_t n_headers,
                                   struct dead_letter_facts *ret);

/* The detail of a submission that a replay must send under another record key. */
#define DEAD_DETAIL_UNORDERED                                                                      \
    "the handler is ordered or debounced, and this record key does not keep the order; submit "    \
    "with the option \"ordered\", or use the handler's name or the value of key_by as the record " \
    "key"

#endif
