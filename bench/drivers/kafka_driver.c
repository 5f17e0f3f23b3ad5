/* Load generator and result reader for holdfast. systems.py describes the protocol on standard
 * input and output.
 *
 *   kafka_driver BOOTSTRAP TASK_TOPIC RESULT_TOPIC
 *
 * The kind of a request is a handler name. Tasks of the kind "once" have max_attempts = 1, and
 * the kind "call" sends call records for the tool "send". A failed run or a second result of a run
 * ends the program. */
#include <librdkafka/rdkafka.h>
#include <math.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { TIMEOUT_MS = 120000 };

struct job {
    double sent_ms, started_ms, read_ms;
};

struct round {
    char kind[64], prefix[64];
    int count, rate;
    bool random;
    struct job *jobs;
    rd_kafka_t *producer;
    const char *topic;
};

static void require(bool condition, const char *problem)
{
    if (!condition) {
        fprintf(stderr, "kafka_driver: %s\n", problem);
        _Exit(1);
    }
}

static void check(rd_kafka_resp_err_t error)
{
    require(!error, rd_kafka_err2str(error));
}

static double now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

/* `settings` has names and values in turn, and ends with NULL. */
static rd_kafka_t *client(rd_kafka_type_t type, const char *bootstrap, const char *const *settings)
{
    char error[256] = "";
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    require(!rd_kafka_conf_set(conf, "bootstrap.servers", bootstrap, error, sizeof error), error);
    require(!rd_kafka_conf_set(conf, "socket.nagle.disable", "true", error, sizeof error), error);
    for (; *settings; settings += 2)
        require(!rd_kafka_conf_set(conf, settings[0], settings[1], error, sizeof error), error);
    rd_kafka_t *kafka = rd_kafka_new(type, conf, error, sizeof error);
    require(kafka != NULL, error);
    return kafka;
}

static rd_kafka_t *producer_for(const struct round *round, const char *bootstrap)
{
    static rd_kafka_t *bulk, *paced;
    rd_kafka_t **producer = round->rate ? &paced : &bulk;
    if (!*producer)
        *producer = client(RD_KAFKA_PRODUCER, bootstrap,
                           (const char *[]){"linger.ms", round->rate ? "0" : "5",
                                            "queue.buffering.max.messages", "10000000", NULL});
    return *producer;
}

static void submit(const struct round *round, int number)
{
    char key[96], value[256];
    snprintf(key, sizeof key, "%s%d", round->prefix, number);
    if (strcmp(round->kind, "call") == 0)
        snprintf(value, sizeof value,
                 "{\"type\":\"call\",\"task_id\":\"%s\",\"tool\":\"send\",\"request\":{\"n\":%d}}",
                 key, number);
    else
        snprintf(value, sizeof value,
                 "{\"task_id\":\"%s\",\"handler\":\"%s\",%s\"input\":{\"steps\":[]}}", key,
                 round->kind, strcmp(round->kind, "once") == 0 ? "\"max_attempts\":1," : "");
    check(rd_kafka_producev(
        round->producer, RD_KAFKA_V_TOPIC(round->topic), RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY),
        RD_KAFKA_V_KEY(key, strlen(key)), RD_KAFKA_V_VALUE(value, strlen(value)), RD_KAFKA_V_END));
}

static void *submit_all(void *argument)
{
    struct round *round = argument;
    double due_ms = now_ms();
    unsigned short seed[3] = {1, 2, 3}; /* every round has the same gaps */
    for (int i = 0; i < round->count; i++) {
        if (round->rate) {
            long long due_ns = (long long)(due_ms * 1e6);
            due_ms += 1e3 / round->rate * (round->random ? -log(1 - erand48(seed)) : 1);
            clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME,
                            &(struct timespec){due_ns / 1000000000, due_ns % 1000000000}, NULL);
        }
        round->jobs[i].sent_ms = now_ms();
        submit(round, i);
    }
    return NULL;
}

/* Returns -1 if the marker is absent. */
static long long number_after(const char *text, const char *marker)
{
    const char *found = strstr(text, marker);
    return found ? strtoll(found + strlen(marker), NULL, 10) : -1;
}

/* Returns whether the message is the result of a job of this round. */
static bool record(struct round *round, const rd_kafka_message_t *message)
{
    char event[4096];
    check(message->err);
    snprintf(event, sizeof event, "%.*s", (int)message->len, (const char *)message->payload);
    long long number = number_after(event, round->prefix);
    if (number < 0 || strstr(event, "run.started\"") || strstr(event, "operation.succeeded\""))
        return false;
    require(number < round->count && strstr(event, "run.succeeded\""), event);
    struct job *job = &round->jobs[number];
    require(job->read_ms == 0, "a result was read twice");
    job->read_ms = now_ms();
    job->started_ms = (double)number_after(event, "\"started_us\":") / 1e3;
    return true;
}

static void report(const struct round *round)
{
    const struct job *jobs = round->jobs;
    printf("{\"seconds\":%f,\"start_ms\":[", (now_ms() - jobs[0].sent_ms) / 1e3);
    for (int i = 0; round->rate && i < round->count && jobs[i].started_ms > 0; i++)
        printf("%s%.3f", i ? "," : "", jobs[i].started_ms - jobs[i].sent_ms);
    printf("],\"result_ms\":[");
    for (int i = 0; round->rate && i < round->count; i++)
        printf("%s%.3f", i ? "," : "", jobs[i].read_ms - jobs[i].sent_ms);
    puts("]}");
    fflush(stdout);
}

int main(int argc, char **argv)
{
    require(argc == 4, "usage: kafka_driver BOOTSTRAP TASK_TOPIC RESULT_TOPIC");
    rd_kafka_t *consumer = client(
        RD_KAFKA_CONSUMER, argv[1],
        (const char *[]){"group.id", argv[3], "isolation.level", "read_committed",
                         "auto.offset.reset", "earliest", "enable.auto.commit", "false", NULL});
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, argv[3], RD_KAFKA_PARTITION_UA);
    check(rd_kafka_subscribe(consumer, topics));

    struct round round = {.topic = argv[2]};
    char line[128];
    while (fgets(line, sizeof line, stdin) && sscanf(line, "%63s", round.kind) == 1) {
        char *rest = line + strlen(round.kind);
        round.count = (int)strtol(rest, &rest, 10);
        round.rate = (int)strtol(rest, NULL, 10);
        round.random = strstr(line, " random") != NULL;
        require(round.count > 0, "the count must be positive");
        snprintf(round.prefix, sizeof round.prefix, "job-%llx-", (unsigned long long)now_ms());
        round.producer = producer_for(&round, argv[1]);
        round.jobs = calloc((size_t)round.count, sizeof *round.jobs);
        pthread_t sender;
        require(round.jobs && !pthread_create(&sender, NULL, submit_all, &round), "out of memory");
        for (int done = 0; done < round.count;) {
            rd_kafka_message_t *message = rd_kafka_consumer_poll(consumer, TIMEOUT_MS);
            require(message != NULL, "timed out waiting for a result");
            done += record(&round, message);
            rd_kafka_message_destroy(message);
        }
        pthread_join(sender, NULL);
        report(&round);
        free(round.jobs);
    }
    return 0;
}
