/* Takes a consumer's messages from its topics in turn. */
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/memory.h"
#include "broker/topic_queues_int.h"

enum { TURN_MESSAGES = 10, TRICKLE_REST_MS = 100 };

struct topic_queue {
    char *topic;
    rd_kafka_queue_t *queue;
    bool trickles;
    int taken; /* since its last full turn */
    int64_t rests_until_us;
};

struct topic_queues {
    rd_kafka_t *rk;
    rd_kafka_queue_t *events; /* the consumer's own queue: rebalances, commits and errors */
    int wake_fd;              /* readable once any queue has stopped being empty */
    struct topic_queue *topics;
    size_t n, turn;
};

static rd_kafka_queue_t *watch(rd_kafka_queue_t *queue, int fd)
{
    const eventfd_t one = 1;
    rd_kafka_queue_io_event_enable(queue, fd, &one, sizeof(one));
    return queue;
}

struct topic_queues *topic_queues_new(rd_kafka_t *rk, const char *const *topics, size_t n)
{
    int fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (fd < 0)
        return NULL;
    struct topic_queues *queues = memory_new(1, sizeof(*queues));
    *queues = (struct topic_queues){.rk = rk,
                                    .events = watch(rd_kafka_queue_get_consumer(rk), fd),
                                    .wake_fd = fd,
                                    .topics = memory_new(n, sizeof(*queues->topics)),
                                    .n = n};
    for (size_t i = 0; i < n; i++) {
        queues->topics[i].topic = memory_copy_text(topics[i]);
        queues->topics[i].queue = watch(rd_kafka_queue_new(rk), fd);
    }
    return queues;
}

void topic_queues_free(struct topic_queues *queues)
{
    if (queues == NULL)
        return;
    for (size_t i = 0; i < queues->n; i++) {
        rd_kafka_queue_destroy(watch(queues->topics[i].queue, -1));
        free(queues->topics[i].topic);
    }
    rd_kafka_queue_destroy(watch(queues->events, -1));
    (void)close(queues->wake_fd);
    free(queues->topics);
    free(queues);
}

static struct topic_queue *find(struct topic_queues *queues, const char *topic)
{
    for (size_t i = 0; i < queues->n; i++)
        if (strcmp(queues->topics[i].topic, topic) == 0)
            return &queues->topics[i];
    return NULL;
}

rd_kafka_error_t *topic_queues_assign(struct topic_queues *queues,
                                      const rd_kafka_topic_partition_list_t *list)
{
    /* Before the first fetch, because a partition's records would lose their order in two queues.
     */
    for (int i = 0; i < list->cnt; i++) {
        const rd_kafka_topic_partition_t *p = &list->elems[i];
        const struct topic_queue *to = find(queues, p->topic);
        rd_kafka_queue_t *from =
            to != NULL ? rd_kafka_queue_get_partition(queues->rk, p->topic, p->partition) : NULL;
        if (from == NULL)
            continue;
        rd_kafka_queue_forward(from, to->queue);
        rd_kafka_queue_destroy(from);
    }
    return rd_kafka_incremental_assign(queues->rk, list);
}

void topic_queues_trickle(struct topic_queues *queues, const char *topic, bool trickles)
{
    struct topic_queue *found = find(queues, topic);
    if (found != NULL)
        found->trickles = trickles;
}

/* Lowers *wake_us to the end of the first rest. */
static rd_kafka_message_t *take(struct topic_queues *queues, int64_t *wake_us)
{
    rd_kafka_message_t *message = rd_kafka_consumer_poll(queues->rk, 0);
    int64_t now_us = clock_mono_us();
    for (size_t i = 0; i < queues->n && message == NULL; i++) {
        struct topic_queue *topic = &queues->topics[queues->turn];
        if (topic->rests_until_us <= now_us)
            message = rd_kafka_consume_queue(topic->queue, 0);
        else if (topic->rests_until_us < *wake_us)
            *wake_us = topic->rests_until_us;
        if (message != NULL) {
            if (++topic->taken < TURN_MESSAGES)
                break;
            topic->taken = 0;
            topic->rests_until_us = topic->trickles ? now_us + TRICKLE_REST_MS * CLOCK_MS : 0;
        }
        queues->turn = (queues->turn + 1) % queues->n;
    }
    return message;
}

rd_kafka_message_t *topic_queues_poll(struct topic_queues *queues, int timeout_ms)
{
    int64_t wake_us = clock_deadline_us(timeout_ms * CLOCK_MS);
    rd_kafka_message_t *message = take(queues, &wake_us);
    if (message != NULL || timeout_ms == 0 || rd_kafka_queue_length(queues->events) > 0)
        return message;
    eventfd_t count;
    if (poll(&(struct pollfd){.fd = queues->wake_fd, .events = POLLIN}, 1, clock_poll_ms(wake_us)) >
        0)
        (void)eventfd_read(queues->wake_fd, &count);
    return take(queues, &wake_us);
}

bool topic_queues_are_empty(const struct topic_queues *queues)
{
    for (size_t i = 0; i < queues->n; i++)
        if (rd_kafka_queue_length(queues->topics[i].queue) > 0)
            return false;
    return true;
}
