#ifndef HOLDFAST_SCHEMAS_MESSAGES_MESSAGE_INT_H
#define HOLDFAST_SCHEMAS_MESSAGES_MESSAGE_INT_H

/* The fields of a task record: one table for reading, defaults, canonical writing and the advice in
 * errors. */

#include "schemas/messages/message.h"

enum field_kind {
    FIELD_TYPE,       /* read before all others */
    FIELD_IDENTIFIER, /* -> struct span */
    FIELD_ID,         /* -> struct span; an external ID */
    FIELD_TEXT,       /* -> struct span; no control characters */
    FIELD_UUID,       /* -> struct uuid, has -> bool */
    FIELD_INTEGER,    /* -> int32_t */
    FIELD_COUNT,      /* -> int32_t; omitted when 0, so stored digests stay valid */
    FIELD_BOOL,       /* -> bool */
    FIELD_FLAG,       /* -> bool; omitted when false, so stored digests stay valid */
    FIELD_TIME,       /* -> int64_t, has -> bool */
    FIELD_ON_ACTIVE,  /* -> enum message_on_active */
    FIELD_OBJECT,     /* -> struct span, canonical */
    FIELD_LABELS,     /* -> struct span, canonical */
    FIELD_NAMES,      /* -> struct span, a canonical array of at most `max` signal names */
    FIELD_JSON,       /* -> struct span, canonical */
};

#define IN_SUBMIT (1u << MESSAGE_SUBMIT)
#define IN_CANCEL (1u << MESSAGE_CANCEL)
#define IN_RETRY (1u << MESSAGE_RETRY)
#define IN_SIGNAL (1u << MESSAGE_SIGNAL)
#define IN_SIGNAL_OR_START (1u << MESSAGE_SIGNAL_OR_START)
#define IN_STARTS (IN_SUBMIT | IN_SIGNAL_OR_START)
#define IN_SIGNALS (IN_SIGNAL | IN_SIGNAL_OR_START | 1u << MESSAGE_EVENT)
#define IN_ALL (IN_SUBMIT | IN_CANCEL | IN_RETRY | IN_SIGNALS)

struct field {
    const char *name;
    enum field_kind kind;
    unsigned in;       /* types of record that have it */
    unsigned required; /* types that must have it */
    bool names_only;   /* names the request or who sent it: not part of the digest */
    size_t at;         /* in struct message */
    size_t has;        /* of the bool beside it, FIELD_UUID and FIELD_TIME */
    int64_t min, max;  /* of a number, or characters of a text */
};

extern const struct field message_fields[]; /* sorted by name */
extern const size_t message_field_count;

const struct field *message_field(struct span name);
/* The name of a field of this type that is nearest to a mistyped one; NULL: none is near. */
const char *message_nearest_field(struct span name, enum message_type type);
/* Of a list of words, ended by NULL. */
const char *nearest_word(struct span word, const char *const *words);

/* Fills *ret; always false. The place is "/<field>" or deeper. */
bool message_refuse(struct reject *ret, struct arena *arena, enum reject_reason reason,
                    struct span place, const char *format, ...) PRINTF_LIKE(5, 6);

/* At most 80 bytes as printable ASCII, for an error message. */
const char *message_shown(struct span s, struct arena *arena);

/* NULL if the identifier is valid; otherwise the rest of a sentence that starts with its name. */
const char *identifier_problem(struct span text, size_t max, bool external, struct arena *arena);
/* A string or an integer as text; otherwise the null span. */
struct span identifier_text(const struct json_value *v, struct arena *arena);
/* A string, number or boolean as text; otherwise the null span. */
struct span scalar_text(const struct json_value *v, struct arena *arena);
/* The record's position in Kafka as an external ID of at most 128 characters. */
struct span message_position_id(const struct raw_record *record, struct arena *arena);

/* Whether v is what serializers write for this field when it was not set: null or a zero value. */
bool message_field_unset(const struct field *field, const struct json_value *v);
/* Adds the defaults, request key, trace context and digests to a valid message. */
void message_complete(const struct raw_record *record, const struct json_value *cloud_event,
                      struct arena *arena, struct message *m);

/* Reads one value into *m, checked. */
MUST_CHECK bool message_read_field(const struct field *field, const struct json_value *v,
                                   struct arena *arena, struct message *m,
                                   struct reject *ret_reject);

/* The canonical record with defaults; for_digest leaves out what only names the request. */
struct span message_canonical(const struct message *m, bool for_digest, struct arena *arena);

#endif
