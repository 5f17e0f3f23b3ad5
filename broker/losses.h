// The records that Kafka removed before a monitored consumer read them, until the pod has reported
// them. Thread: any, but only one may take and forget.
#ifndef HOLDFAST_BROKER_LOSSES_H
#define HOLDFAST_BROKER_LOSSES_H

#include "base/arena.h"
#include "broker/broker.h"

enum { BROKER_LOSSES_MAX = 1000 }; // further ones are only logged and counted

struct broker_loss {
    char topic[250];
    int32_t partition;
    int64_t offset, count;
};

void broker_note_loss(struct broker *broker, const char *topic, int32_t partition, int64_t offset,
                      int64_t count);
// Copies the losses into the arena, oldest first, and returns their number.
size_t broker_losses(struct broker *broker, struct arena *arena, const struct broker_loss **ret);
// Removes the oldest n.
void broker_forget_losses(struct broker *broker, size_t n);

#endif
