/* The monitor's side of broker/sampler.h. Thread: the monitor's. */
#ifndef HOLDFAST_BROKER_SAMPLER_INT_H
#define HOLDFAST_BROKER_SAMPLER_INT_H

#include "broker/broker_int.h"
#include "broker/sampler.h"

bool broker_sampler_due(const struct broker_sampler *sampler);
/* Queries the brokers, for up to two seconds. `assigned` has the group's committed offsets. */
void broker_sampler_take(struct broker_sampler *sampler, rd_kafka_t *rk,
                         struct broker_offsets *offsets,
                         const rd_kafka_topic_partition_list_t *assigned);

#endif
