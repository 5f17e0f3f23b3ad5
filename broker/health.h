/* Watches whether Kafka could accept this pod's writes, also while there are none, and reports to
 * base/outage.h. */
#ifndef HOLDFAST_BROKER_HEALTH_H
#define HOLDFAST_BROKER_HEALTH_H

#include "broker/routes.h"

struct broker_health;

/* Starts a thread, or returns NULL. `inputs` are the topics that the pod reads besides holdfast's
 * own. `broker` must outlive it, but the other arguments need not. */
MUST_CHECK struct broker_health *broker_health_start(struct broker *broker,
                                                     const struct config *cfg,
                                                     const char *const *inputs, size_t input_n);
/* Waits for a request in progress, and frees `health`, which may be NULL. */
void broker_health_stop(struct broker_health *health);

/* Whether pods with this configuration write to a topic of broker_configured_topics(). */
bool broker_pods_write(const struct config *cfg, const struct broker_topic *topic);

#endif
