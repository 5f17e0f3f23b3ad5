// A replay that is rejected becomes another record of the dead-letter topic. A dead letter and
// those of its replays form a family, which lists show as one entry: its newest record.
// Thread: that of the struct admin.
#ifndef HOLDFAST_ADMIN_LETTERS_INT_H
#define HOLDFAST_ADMIN_LETTERS_INT_H

#include "admin/query_int.h"

// A replay names its family in this header, which its dead letter keeps.
#define LETTER_FAMILY_HEADER "holdfast-replay-of"

// Where a record of the dead-letter topic is, and when it was written.
struct letter_position {
    int64_t timestamp_ms, offset;
    int32_t partition;
};
struct letter_position letter_position_of(const struct raw_record *record);
// The order of dead letters: negative if `a` is older than `b`, and 0 for the same record.
int letter_compare(struct letter_position a, struct letter_position b);

// A family that has a rejected replay.
struct letter_family {
    const char *name;
    int64_t rejected_replays;
    struct letter_position newest; // of those
};

// Set `admin`, whose arena holds the families.
struct letter_families {
    struct admin *admin;
    void *by_name; // for tsearch()
};
void letter_families_free(struct letter_families *families);
// A broker_scan_fn for a struct letter_families. It must see each record once.
bool letter_families_add(void *families, const struct broker_record *record);
// NULL if no replay of the family was rejected.
const struct letter_family *letter_families_find(const struct letter_families *families,
                                                 const char *name);
// Whether a family, which may be NULL, has a newer record than this one.
bool letter_is_replaced(const struct letter_family *family, const struct raw_record *record);

// Copies everything but the value into the arena, and sets all fields but `parsed`.
struct stored_letter letter_decode(struct admin *a, const struct broker_record *record,
                                   struct arena *arena);
// The hash that the request IDs of the letter's replays contain. *ret_is_replay: its own does too.
const char *letter_request_hash(struct admin *a, struct stored_letter letter, bool *ret_is_replay,
                                struct arena *arena);

// Records the action in progress for the listed entry, if `id` names an older record of its family.
void letter_audit_entry(struct admin *a, struct span id, const struct stored_letter *letter);

// Maps {dead letter ID: time it was written} to {outcome, tenant_id, task_id, run_id} for each one
// of which a replay was applied.
struct admin_reply letters_applied(struct admin *a, const struct json_value *letters);

// Reads the whole topic. False: a->failure is set.
MUST_CHECK bool letters_scan(struct admin *a, broker_scan_fn *each, void *opaque);
// The letter is valid during the call only.
typedef void letter_fn(void *opaque, const struct stored_letter *letter);
// Passes the newest record of each family to `each`, if it meets the filters search and since,
// whose ages are resolved. False: a->failure is set.
MUST_CHECK bool letters_list(struct admin *a, const struct json_value *filter, letter_fn *each,
                             void *opaque);

#endif
