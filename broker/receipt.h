// A receipt is the metadata of committed offsets. It names a record that the process has stored,
// which an offset alone does not: records can be skipped, and offsets reset. Thread: any.
#ifndef HOLDFAST_BROKER_RECEIPT_H
#define HOLDFAST_BROKER_RECEIPT_H

#include "base/arena.h"
#include "broker/broker.h"

enum { BROKER_RECEIPT_MAX = 1024 }; // bytes; Kafka's default limit is 4096

// An owner is the ID of an installation, after this prefix if `holdfast up` runs the pod.
#define BROKER_UP_OWNER "up:"
enum { BROKER_OWNER_SIZE = 64 };
// Copies the owner that the later commits of all consumers name. It must need no escaping in JSON.
void broker_set_owner(struct broker *broker, const char *owner);
// Whether they have one ID, or are both of `holdfast up`, whose databases replace each other.
bool broker_owners_agree(struct span a, struct span b);

// A receipt is a JSON object that has a field.
// Copies the receipt for the later commits of monitored consumers. A longer one is ignored.
void broker_set_receipt(struct broker *broker, struct span receipt);

struct broker_receipt {
    const char *topic;
    int32_t partition;
    struct span text; // set by broker_read_receipts(), in the arena; empty if there is none
};
// BROKER_REFUSED: the login may not describe the group.
MUST_CHECK enum broker_result broker_read_receipts(struct broker *broker, const char *group,
                                                   struct broker_receipt *receipts, size_t n,
                                                   int timeout_ms, struct arena *arena,
                                                   struct broker_error *ret_error);

#endif
