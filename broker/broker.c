/* A broker: checked properties as templates, the callbacks every client shares, the cluster's
 * identity, counts. */
#include "broker/broker_int.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>

#include "base/c_locale.h"
#include "base/clock.h"
#include "base/ending.h"
#include "base/memory.h"
#include "base/metric.h"
#include "broker/auth_int.h"
#include "config/config.h"

const char *broker_result_word(enum broker_result result)
{
    switch (result) {
    case BROKER_OK:
        return "ok";
    case BROKER_REFUSED:
        return "refused";
    case BROKER_RETRY:
        return "retry";
    case BROKER_UNKNOWN:
        return "unknown";
    case BROKER_FENCED:
        return "fenced";
    }
    NOT_REACHED("a result outside the enumeration");
}

int broker_wait_ms(int timeout_ms)
{
    return clock_poll_ms(ending_cap(clock_deadline_us(timeout_ms * CLOCK_MS)));
}

enum broker_result broker_fail(struct broker_error *ret_error, enum broker_result result,
                               const char *format, ...)
{
    if (ret_error) {
        va_list arguments;
        va_start(arguments, format);
        (void)vsnprintf(ret_error->text, sizeof ret_error->text, format, arguments);
        va_end(arguments);
        ret_error->hidden = ret_error->for_a_person = ret_error->has_fix = false;
    }
    return result;
}

/* librdkafka reports its own trouble here; the edge decides what is worth a line. Thread: the one
 * that polls. */
static void on_error(rd_kafka_t *rk, int code, const char *reason, void *opaque)
{
    struct broker_client *client = opaque;
    char text[512];
    bool fatal = code == RD_KAFKA_RESP_ERR__FATAL;

    if (fatal) {
        code = rd_kafka_fatal_error(rk, text, sizeof text);
        atomic_store(&client->failed, true);
    } else {
        (void)snprintf(text, sizeof text, "%s", reason);
    }
    if (code == RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN)
        atomic_store(&client->unreachable, true);
    /* That nobody can be reached says less than why. */
    if (client->trouble && code != RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN)
        (void)snprintf(client->trouble, TROUBLE_SIZE, "%s", text);
    metric_add(METRIC_KAFKA_ERRORS, LABELS(rd_kafka_err2name((rd_kafka_resp_err_t)code)), 1);
    if (client->broker->hooks.error)
        client->broker->hooks.error(client->broker->hooks.opaque, text, fatal);
}

static void on_log(const rd_kafka_t *rk, int level, const char *facility, const char *text)
{
    const struct broker_client *client = rk ? rd_kafka_opaque(rk) : NULL;

    /* A property for the other kind of client is not wrong in `kafka.`; narrower scopes were
     * checked at open. */
    if (!client || atomic_load(&client->released) || !client->broker->hooks.log ||
        strcmp(facility, "CONFWARN") == 0)
        return;
    client->broker->hooks.log(client->broker->hooks.opaque, level, facility, text);
}

/* The main thread of librdkafka before 2.4 rounds its sleep down to milliseconds and spins for the rest.
 * A millisecond of timer slack lets it sleep through that rest. */
static rd_kafka_resp_err_t on_thread_start(rd_kafka_t *rk, rd_kafka_thread_type_t type,
                                           const char *name, void *opaque)
{
    (void)rk, (void)name, (void)opaque;
    (void)c_locale_enter(); /* our callbacks execute on these threads too */
    /* Other threads are started by the main one, and would inherit its slack. */
    bool spins = type == RD_KAFKA_THREAD_MAIN && rd_kafka_version() < 0x02040000;
    unsigned long slack_ns = spins ? 1000000 : 50000;
    (void)prctl(PR_SET_TIMERSLACK, slack_ns);
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t on_new(rd_kafka_t *rk, const rd_kafka_conf_t *conf, void *opaque,
                                  char *error, size_t error_size)
{
    (void)conf, (void)opaque, (void)error, (void)error_size;
    return rd_kafka_interceptor_add_on_thread_start(rk, "timer-slack", on_thread_start, NULL);
}

enum broker_result broker_client_new(struct broker *broker, rd_kafka_type_t type,
                                     const struct broker_setting *fixed,
                                     void (*conf_hook)(rd_kafka_conf_t *conf),
                                     struct broker_client *client, rd_kafka_t **ret,
                                     struct broker_error *ret_error)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_dup(type == RD_KAFKA_CONSUMER ? broker->consumer_conf
                                                                        : broker->producer_conf);
    char text[400];

    for (; fixed->name; fixed++) {
        if (rd_kafka_conf_set(conf, fixed->name, fixed->value, text, sizeof text) !=
            RD_KAFKA_CONF_OK) {
            rd_kafka_conf_destroy(conf);
            return broker_fail(ret_error, BROKER_REFUSED, "kafka.%s = %s: %s", fixed->name,
                               fixed->value, text);
        }
    }
    client->broker = broker;
    rd_kafka_conf_set_opaque(conf, client);
    rd_kafka_conf_set_error_cb(conf, on_error);
    rd_kafka_conf_set_log_cb(conf, on_log);
    CHECK(!rd_kafka_conf_interceptor_add_on_new(conf, "timer-slack", on_new, NULL));
    broker_rebootstrap_use(conf);
    broker_address_map_use(broker, conf);
    broker_auth_configure(broker->auth, type, conf);
    if (conf_hook)
        conf_hook(conf);
    rd_kafka_t *rk = rd_kafka_new(type, conf, text, sizeof text);
    if (!rk) {
        rd_kafka_conf_destroy(conf);
        return broker_fail(ret_error, BROKER_REFUSED, "the Kafka client cannot start: %s", text);
    }
    broker_auth_attach(broker->auth, rk);
    *ret = rk;
    return BROKER_OK;
}

static void *destroy_run(void *rk)
{
    rd_kafka_destroy(rk);
    return NULL;
}

static bool destroy_in_time(rd_kafka_t *rk)
{
    int64_t deadline = ending_cap(clock_deadline_us(2 * CLOCK_SECOND));
    pthread_t thread;

    if (!thread_start(&thread, "kafka-destroy", destroy_run, rk))
        return false;
    do {
        (void)nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
        if (pthread_tryjoin_np(thread, NULL) == 0)
            return true;
    } while (clock_mono_us() < deadline);
    (void)pthread_detach(thread);
    return false;
}

bool broker_client_release(struct broker_client *client, rd_kafka_t *rk, bool destroyable)
{
    static _Atomic(struct broker_client *) abandoned; /* keeps them reachable for leak checkers */

    atomic_store(&client->released, true);
    if (destroyable && destroy_in_time(rk))
        return true;
    atomic_store(&client->broker->has_abandoned_client, true);
    client->next_abandoned = atomic_exchange(&abandoned, client);
    return false;
}

static const char *named(const struct broker_property *properties, size_t n, const char *name)
{
    for (size_t i = 0; i < n; i++)
        if (strcmp(properties[i].name, name) == 0)
            return properties[i].value;
    return NULL;
}

/* The one property that is ours and not librdkafka's. */
static enum broker_result take_address_map(struct broker *broker,
                                           const struct broker_property *properties, size_t n,
                                           struct broker_error *ret_error)
{
    enum broker_result result = BROKER_OK;

    for (size_t i = 0; i < n && result == BROKER_OK; i++) {
        if (!broker_is_address_map(properties[i].name))
            continue;
        if (properties[i].scope != BROKER_ALL)
            return broker_fail(ret_error, BROKER_REFUSED,
                               "kafka.%s is for all clients, not for one kind", properties[i].name);
        result = broker_address_map_check(properties[i].value, ret_error);
        free(broker->address_map);
        broker->address_map = memory_copy_text(properties[i].value);
    }
    return result;
}

enum broker_result broker_open(const struct broker_property *properties, size_t n,
                               const struct broker_hooks *hooks, struct broker **ret,
                               struct broker_error *ret_error)
{
    if (!named(properties, n, "bootstrap.servers") && !named(properties, n, "metadata.broker.list"))
        return broker_fail(ret_error, BROKER_REFUSED, "kafka.bootstrap.servers is not set");

    struct broker *broker = memory_new(1, sizeof *broker);
    if (hooks)
        broker->hooks = *hooks;
    broker->fetch_wait_configured = named(properties, n, "fetch.wait.max.ms") != NULL;
    lock_init(&broker->lock);
    broker->consumer_conf = rd_kafka_conf_new();
    broker->producer_conf = rd_kafka_conf_new();
    enum broker_result result = take_address_map(broker, properties, n, ret_error);
    if (result == BROKER_OK)
        result = broker_properties_apply(broker->consumer_conf, properties, n, BROKER_CONSUMER,
                                         ret_error);
    if (result == BROKER_OK)
        result = broker_properties_apply(broker->producer_conf, properties, n, BROKER_PRODUCER,
                                         ret_error);
    if (result != BROKER_OK) {
        broker_close(broker);
        return result;
    }
    *ret = broker;
    return BROKER_OK;
}

static enum broker_scope scope_of(enum config_kafka_scope scope)
{
    switch (scope) {
    case KAFKA_BOTH:
        return BROKER_ALL;
    case KAFKA_CONSUMER:
        return BROKER_CONSUMER;
    case KAFKA_PRODUCER:
        return BROKER_PRODUCER;
    }
    NOT_REACHED("a scope outside the enumeration");
}

static enum broker_result open_config(const struct config *config, const char *bootstrap,
                                      const struct broker_hooks *hooks, bool check_only,
                                      struct broker **ret, struct broker_error *ret_error)
{
    struct broker_property *properties CLEANUP(memory_drop) =
        memory_new(config->n_kafka + 1, sizeof *properties);
    size_t n = 0;

    for (size_t i = 0; i < config->n_kafka; i++) {
        const struct config_kafka *from = &config->kafka[i];
        if (broker_is_auth_property(from->name) ||
            (bootstrap && strcmp(from->name, "bootstrap.servers") == 0))
            continue;
        properties[n++] = (struct broker_property){from->name, from->value, scope_of(from->scope)};
    }
    if (bootstrap)
        properties[n++] = (struct broker_property){"bootstrap.servers", bootstrap, BROKER_ALL};
    struct broker *broker = NULL;
    enum broker_result result = broker_open(properties, n, hooks, &broker, ret_error);
    if (result == BROKER_OK)
        result = broker_auth_start(broker, config, check_only, ret_error);
    if (result != BROKER_OK) {
        broker_close(broker);
        return result;
    }
    broker->topic_settings = memory_copy_text(config->topics.settings);
    *ret = broker;
    return BROKER_OK;
}

enum broker_result broker_open_config(const struct config *config, const char *bootstrap,
                                      const struct broker_hooks *hooks, struct broker **ret,
                                      struct broker_error *ret_error)
{
    return open_config(config, bootstrap, hooks, false, ret, ret_error);
}

enum broker_result broker_check_config(const struct config *config, struct broker_error *ret_error)
{
    struct broker *broker = NULL;
    enum broker_result result = open_config(config, NULL, NULL, true, &broker, ret_error);
    broker_close(broker);
    return result;
}

void broker_close(struct broker *broker)
{
    if (!broker)
        return;
    broker_auth_stop(broker->auth);
    if (atomic_load(&broker->has_abandoned_client))
        return;
    broker_auth_free(broker->auth);
    free(broker->topic_settings);
    rd_kafka_conf_destroy(broker->consumer_conf);
    rd_kafka_conf_destroy(broker->producer_conf);
    lock_destroy(&broker->lock);
    free(broker->address_map);
    free(broker->losses);
    free(broker);
}

/* A client that only asks. What it says first is why nobody answers. */
struct asking {
    struct broker_client client;
    _Atomic bool has_said;
    char said[300];
};

static void keep_first(const rd_kafka_t *rk, int level, const char *facility, const char *text)
{
    struct asking *asking = rd_kafka_opaque(rk);
    const char *thread_ends = strstr(text, "]: ");

    (void)facility;
    if (level <= 4 && !atomic_exchange(&asking->has_said, true))
        (void)snprintf(asking->said, sizeof asking->said, ": %s",
                       thread_ends ? thread_ends + 3 : text);
}

static void listen_to(rd_kafka_conf_t *conf)
{
    rd_kafka_conf_set_log_cb(conf, keep_first);
}

enum broker_result broker_cluster_id(struct broker *broker, int timeout_ms, char *ret, size_t size,
                                     struct broker_error *ret_error)
{
    LOCK_SCOPE(&broker->lock);
    if (!broker->cluster_id[0]) {
        const struct broker_setting none[] = {{NULL, NULL}};
        struct asking asking = {.said = ""};
        rd_kafka_t *rk;
        enum broker_result result = broker_client_new(broker, RD_KAFKA_PRODUCER, none, listen_to,
                                                      &asking.client, &rk, ret_error);
        if (result != BROKER_OK)
            return result;
        char *id = rd_kafka_clusterid(rk, timeout_ms);
        if (id) {
            (void)snprintf(broker->cluster_id, sizeof broker->cluster_id, "%s", id);
            rd_kafka_mem_free(rk, id);
        }
        rd_kafka_destroy(rk);
        if (!broker->cluster_id[0])
            return broker_fail(ret_error, BROKER_RETRY, "no Kafka broker answered within %d ms%s%s",
                               timeout_ms, asking.said,
                               rd_kafka_version() < 0x020601ff && strstr(asking.said, "SCRAM")
                                   ? "; SCRAM with Kafka 4 needs librdkafka 2.6.1 or later"
                                   : "");
    }
    if (strlen(broker->cluster_id) >= size)
        return broker_fail(ret_error, BROKER_REFUSED, "the cluster id is longer than %zu bytes",
                           size);
    memcpy(ret, broker->cluster_id, strlen(broker->cluster_id) + 1);
    return BROKER_OK;
}

bool broker_cluster_is_mock(const char *cluster_id)
{
    return strncmp(cluster_id, "mockCluster", strlen("mockCluster")) == 0;
}

void broker_stats(const struct broker *broker, struct broker_stats *ret)
{
#define READ(kind) atomic_load_explicit(&broker->counts[kind], memory_order_relaxed)
    *ret = (struct broker_stats){
        .consumed = READ(COUNT_CONSUMED),
        .done = READ(COUNT_DONE),
        .done_stale = READ(COUNT_DONE_STALE),
        .rebalances = READ(COUNT_REBALANCES),
        .commit_failures = READ(COUNT_COMMIT_FAILURES),
        .produced = READ(COUNT_PRODUCED),
        .delivered = READ(COUNT_DELIVERED),
        .refused = READ(COUNT_REFUSED),
        .failed = READ(COUNT_FAILED),
        .txn_committed = READ(COUNT_TXN_COMMITTED),
        .txn_aborted = READ(COUNT_TXN_ABORTED),
        .txn_unknown = READ(COUNT_TXN_UNKNOWN),
        .txn_fenced = READ(COUNT_TXN_FENCED),
    };
#undef READ
}

size_t broker_partitions_waiting(const struct broker *broker)
{
    return atomic_load(&broker->waiting);
}
