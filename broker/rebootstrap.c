/* Gives a Kafka client its bootstrap servers again when it has no broker left.
 *
 * Since 2.10, librdkafka removes every broker that a metadata response omits, and its bootstrap
 * servers. A broker that is starting or stopping can list none. The client then never connects
 * again, and reports no error (confluentinc/librdkafka#5301). Each broker has a thread, so the end
 * of the last such thread shows this state. A transactional producer can keep that thread alive,
 * but the relay opens another one after a delivery has timed out. */
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#include "base/memory.h"
#include "broker/broker_int.h"

#define INTERCEPTOR "rebootstrap"

/* Exists until the client's destruction begins. Its threads end later, so they look it up. */
struct client {
    rd_kafka_t *rk;
    int brokers;
    LIST_ENTRY(client) link;
};

static struct lock clients_lock = LOCK_INIT;
static LIST_HEAD(, client) clients;

/* Needs: clients_lock. */
static struct client *find_client(const rd_kafka_t *rk)
{
    struct client *client = LIST_FIRST(&clients);
    while (client != NULL && client->rk != rk)
        client = LIST_NEXT(client, link);
    return client;
}

/* These three threads last as long as the client, and cannot fetch metadata. */
static bool serves_a_broker(rd_kafka_thread_type_t type, const char *name)
{
    return type == RD_KAFKA_THREAD_BROKER && strcmp(name, ":0/internal") != 0 &&
           strcmp(name, "GroupCoordinator") != 0 && strcmp(name, "TxnCoordinator") != 0;
}

static void add_bootstrap_servers(rd_kafka_t *rk)
{
    size_t size = 0;
    if (rd_kafka_conf_get(rd_kafka_conf(rk), "bootstrap.servers", NULL, &size) != RD_KAFKA_CONF_OK)
        return;
    char *servers CLEANUP(memory_drop) = memory_new(size, 1);
    (void)rd_kafka_conf_get(rd_kafka_conf(rk), "bootstrap.servers", servers, &size);
    (void)rd_kafka_brokers_add(rk, servers);
}

static rd_kafka_resp_err_t on_thread_start(rd_kafka_t *rk, rd_kafka_thread_type_t type,
                                           const char *name, void *opaque)
{
    (void)opaque;
    LOCK_SCOPE(&clients_lock);
    struct client *client = find_client(rk);
    if (client != NULL && serves_a_broker(type, name))
        client->brokers++;
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t on_thread_exit(rd_kafka_t *rk, rd_kafka_thread_type_t type,
                                          const char *name, void *opaque)
{
    (void)opaque;
    LOCK_SCOPE(&clients_lock); /* also keeps the destruction from missing the new brokers */
    struct client *client = find_client(rk);
    if (client != NULL && serves_a_broker(type, name) && --client->brokers == 0)
        add_bootstrap_servers(rk);
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t on_destroy(rd_kafka_t *rk, void *opaque)
{
    (void)rk;
    struct client *client = opaque;
    LOCK_SCOPE(&clients_lock);
    LIST_REMOVE(client, link);
    free(client);
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t on_new(rd_kafka_t *rk, const rd_kafka_conf_t *conf, void *opaque,
                                  char *error, size_t error_size)
{
    (void)conf, (void)opaque, (void)error, (void)error_size;
    struct client *client = memory_new(1, sizeof *client);
    client->rk = rk;
    CHECK(!rd_kafka_interceptor_add_on_thread_start(rk, INTERCEPTOR, on_thread_start, NULL));
    CHECK(!rd_kafka_interceptor_add_on_thread_exit(rk, INTERCEPTOR, on_thread_exit, NULL));
    CHECK(!rd_kafka_interceptor_add_on_destroy(rk, INTERCEPTOR, on_destroy, client));
    LOCK_SCOPE(&clients_lock);
    LIST_INSERT_HEAD(&clients, client, link);
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

void broker_rebootstrap_use(rd_kafka_conf_t *conf)
{
    CHECK(!rd_kafka_conf_interceptor_add_on_new(conf, INTERCEPTOR, on_new, NULL));
}
