/* Prints the results of the tasks NAME-1 to NAME-COUNT, and the rate at which they were executed.
 */
#include <holdfast/client.h>

enum { MAX_COUNT = 100000 };

struct tally {
    const char *name;
    long count, succeeded, failed;
    bool ended[MAX_COUNT + 1]; /* by task number, because an event can be delivered twice */
    int64_t first_ms, last_ms;
};

/* 0 for another producer's task. */
static long task_number(const struct tally *tally, const char *task_id)
{
    size_t length = strlen(tally->name);
    if (strncmp(task_id, tally->name, length) != 0 || task_id[length] != '-')
        return 0;
    char *end;
    long number = strtol(task_id + length + 1, &end, 10);
    return *end == '\0' && number > 0 && number <= tally->count ? number : 0;
}

/* A signal or cancellation can be rejected too, while its task goes on. */
static bool ends_task(const struct hf_answer *answer)
{
    if (answer->kind == HF_RECORD_REJECTED)
        return strcmp(answer->request_id, answer->task_id) == 0;
    return answer->kind != HF_OTHER_EVENT;
}

static void count_answer(struct tally *tally, const struct hf_answer *answer)
{
    long number = task_number(tally, answer->task_id);
    if (number == 0 || tally->ended[number])
        return;
    int64_t at_ms = rd_kafka_message_timestamp(answer->message, NULL);
    tally->first_ms = at_ms < tally->first_ms ? at_ms : tally->first_ms;
    tally->last_ms = at_ms > tally->last_ms ? at_ms : tally->last_ms;
    if (!ends_task(answer))
        return;
    tally->ended[number] = true;
    bool succeeded = answer->kind == HF_TASK_SUCCEEDED;
    ++*(succeeded ? &tally->succeeded : &tally->failed);
    if (answer->fetch[0] != '\0')
        printf("%s: too large for Kafka; run: %s\n", answer->task_id, answer->fetch);
    else
        printf("%s: %s\n", answer->task_id,
               succeeded ? hf_get_string(answer, answer->body, "") : answer->type);
}

int main(int argc, char **argv)
{
    static struct tally tally = {.first_ms = INT64_MAX};
    char error[512] = "usage: BROKER=HOST:PORT consume NAME COUNT, with a COUNT of up to 100000";
    tally.count = argc == 3 ? strtol(argv[2], NULL, 10) : 0;
    /* The tally is in memory, so each start reads everything. A service would set a group. */
    struct hf_client_options options = {.brokers = getenv("BROKER")};
    bool valid = tally.count > 0 && tally.count <= MAX_COUNT;
    struct hf_client *client = valid ? hf_client_open(&options, error, sizeof error) : NULL;
    if (client == NULL) {
        (void)fprintf(stderr, "%s\n", error);
        return EXIT_FAILURE;
    }
    tally.name = argv[1];
    (void)setvbuf(stdout, NULL, _IOLBF, 0); /* a pipe also gets each result at once */
    while (tally.succeeded + tally.failed < tally.count) {
        const struct hf_answer *answer = hf_client_read(client, 1000);
        if (hf_client_error(client) != NULL) {
            (void)fprintf(stderr, "%s\n", hf_client_error(client));
            return EXIT_FAILURE;
        }
        if (answer != NULL)
            count_answer(&tally, answer);
    }
    printf("%ld succeeded, %ld failed, %.1f per second\n", tally.succeeded, tally.failed,
           1000.0 * (double)tally.count / (double)(tally.last_ms - tally.first_ms + 1));
    hf_client_close(client);
    return tally.failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
