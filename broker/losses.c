// Keeps the losses that have yet to be reported; see losses.h.
#include "broker/losses.h"

#include <stdio.h>
#include <string.h>

#include "base/memory.h"
#include "broker/broker_int.h"

void broker_note_loss(struct broker *broker, const char *topic, int32_t partition, int64_t offset,
                      int64_t count)
{
    LOCK_SCOPE(&broker->lock);
    if (broker->loss_count == BROKER_LOSSES_MAX)
        return;
    broker->losses = memory_resize(broker->losses, broker->loss_count + 1, sizeof *broker->losses);
    struct broker_loss *loss = &broker->losses[broker->loss_count++];
    *loss = (struct broker_loss){.partition = partition, .offset = offset, .count = count};
    (void)snprintf(loss->topic, sizeof loss->topic, "%s", topic);
}

size_t broker_losses(struct broker *broker, struct arena *arena, const struct broker_loss **ret)
{
    LOCK_SCOPE(&broker->lock);
    struct broker_loss *copy = arena_array(arena, broker->loss_count + 1, sizeof *copy);
    for (size_t i = 0; i < broker->loss_count; i++)
        copy[i] = broker->losses[i];
    *ret = copy;
    return broker->loss_count;
}

void broker_forget_losses(struct broker *broker, size_t n)
{
    if (n == 0)
        return;
    LOCK_SCOPE(&broker->lock);
    CHECK(n <= broker->loss_count);
    broker->loss_count -= n;
    memmove(broker->losses, broker->losses + n, broker->loss_count * sizeof *broker->losses);
}
