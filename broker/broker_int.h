/* What the files of this room share: a client's identity, its configuration, errors in words. */
#ifndef HOLDFAST_BROKER_BROKER_INT_H
#define HOLDFAST_BROKER_BROKER_INT_H

#include <librdkafka/rdkafka.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "broker/broker.h"
#include "broker/receipt.h"

enum broker_count {
    COUNT_CONSUMED,
    COUNT_DONE,
    COUNT_DONE_STALE,
    COUNT_REBALANCES,
    COUNT_COMMIT_FAILURES,
    COUNT_PRODUCED,
    COUNT_DELIVERED,
    COUNT_REFUSED,
    COUNT_FAILED,
    COUNT_TXN_COMMITTED,
    COUNT_TXN_ABORTED,
    COUNT_TXN_UNKNOWN,
    COUNT_TXN_FENCED,
    COUNT_KINDS
};

struct broker {
    rd_kafka_conf_t *consumer_conf,
        *producer_conf; /* templates: what users set and what we prefer */
    char *address_map;  /* checked; NULL: none */
    char *topic_settings;     /* topics.settings; NULL: none */
    struct broker_auth *auth; /* NULL: the credentials never change */
    bool fetch_wait_configured;
    struct broker_hooks hooks;
    _Atomic uint64_t counts[COUNT_KINDS];
    _Atomic size_t waiting; /* partitions, of all consumers */
    _Atomic int denied;     /* monitored consumers that may not join their group */
    _Atomic int denied_topics; /* monitored consumers that may not read one of their topics */
    _Atomic int stalls;        /* consumers that failed because a partition had stalled */
    atomic_bool write_refused; /* by a topic's ACLs, since health.c last looked */
    struct lock lock;       /* cluster_id, owner, receipt, losses */
    char owner[BROKER_OWNER_SIZE];
    struct broker_loss *losses;
    size_t loss_count;
    char receipt[BROKER_RECEIPT_MAX];
    size_t receipt_size;
    char cluster_id[128];
    atomic_bool has_abandoned_client; /* it points here, so the broker is never freed */
};

/* Each sets the metadata of an offset that is about to be committed. A receipt includes the owner. */
void broker_attach_receipt(struct broker *broker, rd_kafka_topic_partition_t *offset);
void broker_attach_owner(struct broker *broker, rd_kafka_topic_partition_t *offset);
/* The owner that a committed offset names, which points into it; empty if there is none. */
struct span broker_owner_of(const rd_kafka_topic_partition_t *offset);
/* Whether this process has an owner, and the offset names another. */
bool broker_has_other_owner(struct broker *broker, const rd_kafka_topic_partition_t *offset);

enum { TROUBLE_SIZE = 512 };

/* First member of every handle: librdkafka's opaque points here. */
struct broker_client {
    struct broker *broker;
    _Atomic bool failed;  /* a fatal error was reported */
    atomic_bool denied;   /* a consumer that may not join its group */
    atomic_bool unreachable;   /* suspected, until the monitor gets a response */
    atomic_bool topic_refused; /* reported since the monitor last looked */
    char *trouble;        /* TROUBLE_SIZE bytes for what was reported last. NULL: nobody asks */
    atomic_bool released; /* logs nothing more: the log hook's owner may be gone */
    struct broker_client *next_abandoned;
};

static inline void broker_add(struct broker *broker, enum broker_count kind)
{
    atomic_fetch_add_explicit(&broker->counts[kind], 1, memory_order_relaxed);
}

/* So many milliseconds, or what is left until the end of the process. */
int broker_wait_ms(int timeout_ms);

/* Writes the sentence and returns the result, so that a refusal is one statement. */
PRINTF_LIKE(3, 4)
enum broker_result broker_fail(struct broker_error *ret_error, enum broker_result result,
                               const char *format, ...);

struct broker_setting {
    const char *name;
    const char *value;
};
/* A client of this kind: the template, then `fixed` settings (value NULL ends them), then our
 * callbacks. `conf_hook` may set further callbacks; NULL: none. */
MUST_CHECK enum broker_result broker_client_new(struct broker *broker, rd_kafka_type_t type,
                                                const struct broker_setting *fixed,
                                                void (*conf_hook)(rd_kafka_conf_t *conf),
                                                struct broker_client *client, rd_kafka_t **ret,
                                                struct broker_error *ret_error);
/* Destroys `rk` if it is `destroyable`, waiting at most two seconds: librdkafka 2.0 hangs there
 * after a consumed topic was deleted. False: its idle threads remain, and `client` must not be
 * freed. */
MUST_CHECK bool broker_client_release(struct broker_client *client, rd_kafka_t *rk,
                                      bool destroyable);

/* Templates. */
MUST_CHECK enum broker_result broker_properties_apply(rd_kafka_conf_t *conf,
                                                      const struct broker_property *properties,
                                                      size_t n, enum broker_scope scope,
                                                      struct broker_error *ret_error);

/* Where brokers are reached (address.c). */
bool broker_is_address_map(const char *property);
MUST_CHECK enum broker_result broker_address_map_check(const char *map,
                                                       struct broker_error *ret_error);
/* For a client whose opaque is a broker_client. */
void broker_address_map_use(const struct broker *broker, rd_kafka_conf_t *conf);

/* Makes the client start again from its bootstrap servers if it loses every broker. */
void broker_rebootstrap_use(rd_kafka_conf_t *conf);

/* What a delivery report means for its message. */
enum broker_result broker_message_result(rd_kafka_resp_err_t err, rd_kafka_msg_status_t status,
                                         int64_t offset);
/* A right or a topic is missing: the same message is taken once a person has mended that. */
bool broker_is_for_a_person(rd_kafka_resp_err_t err);
/* Reports a write's error as an outage if an ACL is missing. */
void broker_note_denial(rd_kafka_t *rk, rd_kafka_resp_err_t err);
/* Sets `exists`, `partitions`, `replication` and `in_sync` if the metadata has the topic. */
void broker_read_metadata(const struct rd_kafka_metadata *metadata,
                          const struct broker_topic *topic, struct broker_topic_state *state);
/* What an error of handing a message to the client means. */
enum broker_result broker_produce_result(rd_kafka_resp_err_t err);
/* Hands one message to the client, header by header. */
rd_kafka_resp_err_t broker_enqueue(rd_kafka_t *client, const struct broker_message *message,
                                   void *opaque);

/* Sets each place's offset to the end of what this client can read there (RD_KAFKA_OFFSET_END), or
 * to its beginning; all are asked at once. The places are sorted by topic. */
rd_kafka_resp_err_t broker_ask_places(rd_kafka_t *client, rd_kafka_topic_partition_list_t *places,
                                      int64_t place, int timeout_ms);

/* The same for every partition of a topic. `place` may also be a Unix time in milliseconds. */
rd_kafka_resp_err_t broker_ask_topic(rd_kafka_t *client, const char *topic, int32_t partitions,
                                     int64_t place, int timeout_ms, int64_t *ret);
/* Without an error, *ret is at least 1. */
rd_kafka_resp_err_t broker_count_partitions(rd_kafka_t *client, const char *topic, int timeout_ms,
                                            int32_t *ret);

/* A copy of the message, in one allocation; offsets and generation are the consumer's to fill. */
struct broker_offsets;
struct broker_part;
struct broker_owned_record {
    struct broker_record record;    /* first: what the caller sees */
    struct broker_offsets *offsets; /* NULL: not of a consumer */
    struct broker_part *part;
};
struct broker_owned_record *broker_record_of(const rd_kafka_message_t *message);
/* The same without the value. `metadata`: with its key and headers. */
struct broker_owned_record *broker_record_without_value(const rd_kafka_message_t *message,
                                                        bool metadata, const char *omitted);
size_t broker_metadata_bytes(const rd_kafka_message_t *message);
/* The offset behind a batch that begins at `first` and cannot be decompressed. */
MUST_CHECK enum broker_result broker_unreadable_end(struct broker *broker, const char *topic,
                                                    int32_t partition, int64_t first,
                                                    int timeout_ms, int64_t *ret,
                                                    struct broker_error *ret_error);

/* The error of a commit that changes nothing: it tells which READ privilege is missing, if any. */
rd_kafka_resp_err_t broker_probe_read(struct broker *broker, const char *group, const char *topic,
                                      int timeout_ms);

#endif
