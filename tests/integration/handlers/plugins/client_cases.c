/* Uses client.h for test_c_client.py: client_cases BROKERS PREFIX send, or read COUNT [GROUP]. It
 * also compiles as C11 and as C++17. */
#include <holdfast/client.h>

static struct hf_record record_of(const char *task_id, const char *handler)
{
    struct hf_record record;
    memset(&record, 0, sizeof record);
    record.task_id = task_id;
    record.handler = handler;
    return record;
}

static void show(const struct hf_client *client, bool succeeded)
{
    puts(succeeded ? "ok" : hf_client_error(client));
}

static void send_invalid(struct hf_client *client)
{
    static const char *const odd[] = {"name", NULL};
    struct hf_record record = record_of("invalid", NULL);
    show(client, hf_client_submit(client, &record, "{}"));
    record.handler = "echo";
    show(client, hf_client_submit(client, &record, "{'a': %s}", "\xff"));
    show(client, hf_client_submit(client, &record, "{'a': %p}", (void *)NULL));
    char *large = (char *)calloc(1, 900001);
    if (large != NULL)
        show(client, hf_client_submit(client, &record, "{'a': %s}",
                                      (const char *)memset(large, 'x', 900000)));
    free(large);
    record.labels = odd;
    show(client, hf_client_submit(client, &record, "{}"));
}

static bool send_packed(struct hf_client *client)
{
    msgpack_sbuffer input;
    msgpack_packer packer;
    msgpack_sbuffer_init(&input);
    msgpack_packer_init(&packer, &input, msgpack_sbuffer_write);
    msgpack_pack_map(&packer, 1);
    msgpack_pack_str_with_body(&packer, "bytes", 5);
    msgpack_pack_bin_with_body(&packer, "\xff", 1);
    struct hf_record record = record_of("packed", "echo");
    record.packed = &input;
    bool queued = hf_client_submit(client, &record, NULL);
    msgpack_sbuffer_destroy(&input);
    return queued;
}

static bool send_valid(struct hf_client *client)
{
    static const char *const labels[] = {"team", "blue", NULL};
    struct hf_record plain = record_of("plain", "echo");
    plain.labels = labels;
    plain.concurrency_key = "shared";
    plain.priority = -3;
    struct hf_record exact = record_of("exact", "echo");
    struct hf_record unknown = record_of("unknown", "echo");
    unknown.request_id = "r-1";
    unknown.dedup = "sometimes";
    struct hf_record call = record_of("call", NULL);
    call.tool = "act";
    struct hf_record waits = record_of("signalled", "saga");
    struct hf_record end = record_of("signalled", NULL);
    end.name = "end";
    struct hf_record later = record_of("cancelled", "echo");
    later.not_before_ms = INT64_C(4000000000000);
    struct hf_record cancel = record_of("cancelled", NULL);
    return hf_client_submit(client, &plain, "{'a': [%s, -1, 2.5, true, null, {}]}", "é \"x\"") &&
           hf_client_submit(client, &exact, "{'wei': 25000000000000000000, 'cents': 19.90}") &&
           send_packed(client) && hf_client_submit(client, &unknown, NULL) &&
           hf_client_call(client, &call, "{'do': 'reject'}") &&
           hf_client_submit(client, &waits, "{'tool': 'act', 'do': 'done'}") &&
           hf_client_signal(client, &end, "%d", 1) && hf_client_submit(client, &later, "{}") &&
           hf_client_cancel(client, &cancel) && hf_client_flush(client, 60000);
}

/* Prints "TASK KIND REQUEST_ID BODY" for that many events that are answers. */
static void read_answers(struct hf_client *client, long count)
{
    static const char *const kinds[] = {"", "succeeded", "failed", "cancelled", "rejected"};
    while (count > 0 && hf_client_error(client) == NULL) {
        const struct hf_answer *answer = hf_client_read(client, 1000);
        if (answer == NULL || answer->kind == HF_OTHER_EVENT)
            continue;
        char *body = yyjson_val_write(answer->body, 0, NULL);
        printf("%s %s %s %s\n", hf_get_string(answer, answer->event, "/task_id"),
               kinds[answer->kind], answer->request_id, body != NULL ? body : "null");
        free(body);
        count--;
    }
    if (count > 0)
        show(client, false);
}

int main(int argc, char **argv)
{
    static const char *const unsafe[] = {"isolation.level", "read_uncommitted", NULL};
    char error[512] = "too few arguments";
    struct hf_client_options options;
    memset(&options, 0, sizeof options);
    struct hf_client *client = NULL;
    if (argc > 3) {
        options.brokers = argv[1];
        options.prefix = argv[2];
        options.group = argc > 5 ? argv[5] : NULL;
        options.kafka = strcmp(argv[3], "unsafe") == 0 ? unsafe : NULL;
        client = hf_client_open(&options, error, sizeof error);
    }
    if (client == NULL) {
        puts(error);
    } else if (argc > 4) {
        read_answers(client, strtol(argv[4], NULL, 10));
    } else {
        send_invalid(client);
        show(client, send_valid(client));
    }
    return hf_client_close(client) ? EXIT_SUCCESS : EXIT_FAILURE;
}
