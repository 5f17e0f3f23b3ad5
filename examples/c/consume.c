/* Prints the results of the tasks NAME-1 to NAME-COUNT, and the rate at which they were executed.
 */
#include <string.h>
#include <yyjson.h>

#include "client.h"

struct tally {
    const char *name;
    long count, succeeded, failed;
    bool *ended; /* by task number, because an event can be delivered twice */
    int64_t first_ms, last_ms;
};

/* 0 for another producer's task. */
static long task_number(const struct tally *tally, const char *task_id)
{
    size_t length = strlen(tally->name);
    if (task_id == NULL || strncmp(task_id, tally->name, length) != 0 || task_id[length] != '-')
        return 0;
    char *end;
    long number = strtol(task_id + length + 1, &end, 10);
    return *end == '\0' && number > 0 && number <= tally->count ? number : 0;
}

/* A signal or cancellation can be rejected too, while its task goes on. */
static bool rejects_submission(yyjson_val *event, const char *task_id)
{
    yyjson_val *request_id = yyjson_obj_get(yyjson_obj_get(event, "failure"), "request_id");
    return yyjson_equals_str(yyjson_obj_get(event, "type"), "submission.rejected") &&
           (yyjson_equals_str(request_id, task_id) ||
            yyjson_equals_str(yyjson_obj_get(event, "record_type"), "submit"));
}

static void print_result(yyjson_val *event, const char *task_id)
{
    const char *type = yyjson_get_str(yyjson_obj_get(event, "type"));
    const char *output = yyjson_get_str(yyjson_obj_get(event, "output"));
    const char *fetch = yyjson_get_str(yyjson_obj_get(yyjson_obj_get(event, "omitted"), "fetch"));
    if (fetch != NULL)
        printf("%s: %s, too large for Kafka; run: %s\n", task_id, type, fetch);
    else
        printf("%s: %s\n", task_id, output != NULL ? output : type);
}

static void count_event(struct tally *tally, yyjson_val *event, int64_t at_ms)
{
    const char *task_id = yyjson_get_str(yyjson_obj_get(event, "task_id"));
    yyjson_val *type = yyjson_obj_get(event, "type");
    long number = task_number(tally, task_id);
    if (number == 0 || tally->ended[number])
        return;
    if (at_ms < tally->first_ms)
        tally->first_ms = at_ms;
    if (at_ms > tally->last_ms)
        tally->last_ms = at_ms;
    if (yyjson_equals_str(type, "run.succeeded"))
        tally->succeeded++;
    else if (yyjson_equals_str(type, "run.failed") || yyjson_equals_str(type, "run.cancelled") ||
             rejects_submission(event, task_id))
        tally->failed++;
    else
        return;
    tally->ended[number] = true;
    print_result(event, task_id);
}

static rd_kafka_t *subscribe(const char *group)
{
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    configure(conf, "group.id", group);
    configure(conf, "isolation.level", "read_committed");
    configure(conf, "auto.offset.reset", "earliest");
    /* The tally is in memory, so each start reads everything. A service commits after processing.
     */
    configure(conf, "enable.auto.commit", "false");
    rd_kafka_t *kafka = open_client(RD_KAFKA_CONSUMER, conf);
    rd_kafka_poll_set_consumer(kafka);
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, "holdfast.results", RD_KAFKA_PARTITION_UA);
    rd_kafka_resp_err_t error = rd_kafka_subscribe(kafka, topics);
    rd_kafka_topic_partition_list_destroy(topics);
    if (error)
        die(rd_kafka_err2str(error));
    return kafka;
}

int main(int argc, char **argv)
{
    if (argc != 3)
        die("usage: consume NAME COUNT");
    struct tally tally = {
        .name = argv[1], .count = number_argument(argv[2]), .first_ms = INT64_MAX};
    tally.ended = calloc((size_t)tally.count + 1, sizeof *tally.ended);
    if (tally.ended == NULL)
        die("out of memory");
    (void)setvbuf(stdout, NULL, _IOLBF, 0); /* a pipe also gets each result at once */
    rd_kafka_t *kafka = subscribe(tally.name);
    while (tally.succeeded + tally.failed < tally.count) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(kafka, 1000);
        if (message == NULL)
            continue;
        if (message->err)
            die(rd_kafka_message_errstr(message));
        yyjson_doc *event = yyjson_read(message->payload, message->len, 0);
        count_event(&tally, yyjson_doc_get_root(event), rd_kafka_message_timestamp(message, NULL));
        yyjson_doc_free(event);
        rd_kafka_message_destroy(message);
    }
    printf("%ld succeeded, %ld failed, %.1f per second\n", tally.succeeded, tally.failed,
           1000.0 * (double)tally.count / (double)(tally.last_ms - tally.first_ms + 1));
    rd_kafka_consumer_close(kafka);
    rd_kafka_destroy(kafka);
    free(tally.ended);
    return tally.failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
