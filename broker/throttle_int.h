// Notices when a Kafka quota delays this process. Threads: any.
#ifndef HOLDFAST_BROKER_THROTTLE_INT_H
#define HOLDFAST_BROKER_THROTTLE_INT_H

#include "broker/broker_int.h"

// The client must be polled for its delays to be noticed.
void broker_throttle_use(rd_kafka_conf_t *conf);
// Whether the error is a timeout while a broker has said that it will not read requests.
bool broker_throttle_explains(rd_kafka_resp_err_t err);

#endif
