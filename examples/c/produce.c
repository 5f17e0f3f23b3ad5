/* Sends the tasks NAME-1 to NAME-COUNT. */
#include <holdfast/client.h>

static bool submit(struct hf_client *client, const char *name, long number, long work_ms)
{
    char id[256];
    (void)snprintf(id, sizeof id, "%.200s-%ld", name, number);
    /* The request_id tells the task's rejection from that of a signal. */
    struct hf_record task = {.task_id = id, .request_id = id, .handler = "invoice"};
    return hf_client_submit(client, &task, "{'customer': %s, 'work_ms': %ld}",
                            "The \"Corner\" Shop", work_ms);
}

int main(int argc, char **argv)
{
    char error[512] = "usage: BROKER=HOST:PORT produce NAME COUNT WORK_MS";
    long count = argc == 4 ? strtol(argv[2], NULL, 10) : 0;
    struct hf_client_options options = {.brokers = getenv("BROKER")};
    struct hf_client *client = count > 0 ? hf_client_open(&options, error, sizeof error) : NULL;
    bool sent = client != NULL;
    for (long number = 1; sent && number <= count; number++)
        sent = submit(client, argv[1], number, strtol(argv[3], NULL, 10));
    if (!sent || !hf_client_flush(client, 60000)) {
        (void)fprintf(stderr, "%s\n", client != NULL ? hf_client_error(client) : error);
        return EXIT_FAILURE;
    }
    hf_client_close(client);
    return EXIT_SUCCESS;
}
