/* Tools whose request says what they do, for test_c_tools.py. They append lines to the file
 * `events` in the folder that is the worker's argument. It also compiles as C11 and as C++17. */
#include <holdfast/worker.h>

enum { THREADS = 4 };

static int executing; /* accessed atomically */

static void note(const char *folder, const char *subject, const char *event)
{
    char path[1024];
    (void)snprintf(path, sizeof path, "%s/events", folder);
    FILE *file = fopen(path, "a");
    if (file == NULL || fprintf(file, "%s %s\n", subject, event) < 0 || fclose(file) != 0)
        abort();
}

static const char *open_state(const char *folder, void **state)
{
    if (access(folder, W_OK) != 0)
        return "the folder is missing";
    note(folder, "worker", "open");
    *state = (void *)folder;
    return NULL;
}

static void close_state(void *folder)
{
    note((const char *)folder, "worker", "close");
}

HF_WORKER(.threads = THREADS, .open = open_state, .close = close_state);

static void note_op(struct hf_op *op, const char *event)
{
    note((const char *)op->state, op->task_id, event);
}

static bool is_held(struct hf_op *op)
{
    return access(hf_format(op, "%s/hold-%s", (const char *)op->state, op->task_id), F_OK) == 0;
}

static int recurse(int depth)
{
    volatile char frame[1024] = {1};
    return depth < 0 ? 0 : recurse(depth + 1) + frame[depth % 1024];
}

static void crash(const char *how)
{
    if (strcmp(how, "abort") == 0)
        abort();
    if (strcmp(how, "exit") == 0)
        exit(3);
    if (strcmp(how, "overflow") == 0)
        exit(recurse(0));
}

static void wait_as_asked(struct hf_op *op, const char *how)
{
    note_op(op, hf_format(op, "entered %d", __atomic_add_fetch(&executing, 1, __ATOMIC_SEQ_CST)));
    while (is_held(op) || (strcmp(how, "obey") == 0 && !hf_should_stop(op)))
        (void)poll(NULL, 0, 10);
    note_op(op, "left");
    __atomic_sub_fetch(&executing, 1, __ATOMIC_SEQ_CST);
}

static void act(struct hf_op *op)
{
    const char *how = hf_get_string(op, op->request, "/do");
    if (!hf_valid(op))
        return;
    wait_as_asked(op, how);
    crash(how);
    if (strcmp(how, "reject") == 0)
        hf_reject(op, "declined", "no \"funds\" \xff");
    else if (strcmp(how, "later") == 0 && op->attempt == 1)
        hf_not_sent(op, "busy", 10);
    else if (strcmp(how, "accept") == 0)
        hf_accept(op, "job-7", 10);
    else if (strcmp(how, "careless") == 0)
        hf_done(op, hf_json(op, "%" PRId64, hf_get_int(op, op->request, "/cents")));
    else if (strcmp(how, "nothing") != 0)
        hf_done(op, hf_json(op, "{'id': 'r-1', 'key': %s, 'attempt': %" PRId64 ", 'echo': %p}",
                            op->key, op->attempt, (void *)op->request));
}

static void look_up(struct hf_op *op)
{
    crash(hf_get_string_or(op, op->request, "/in_lookup", ""));
    if (op->remote_id == NULL)
        hf_absent(op);
    else
        hf_done(op, hf_json(op, "{'job': %s}", op->remote_id));
}

static void undo(struct hf_op *op)
{
    const char *id = hf_get_string(op, op->undone.result, "/id");
    const char *key = hf_get_string(op, op->undone.result, "/key");
    const char *how = hf_get_string(op, op->undone.request, "/do");
    if (!hf_valid(op))
        return;
    note_op(op, hf_format(op, "undid %s %s %s %s", how, id, op->undone.remote_id,
                          strcmp(key, op->undone.key) == 0 ? "its-key" : "another-key"));
    hf_done(op, NULL);
}

HF_TOOL(act);
HF_TOOL(act, .name = "keyed", .retention = "1h", .capability = HF_IDEMPOTENCY_KEY,
        .hold_on_failure = false);
HF_TOOL(act, .name = "brief", .timeout = "1s");
HF_TOOL(act, .name = "job", .capability = HF_QUERY, .lookup = look_up, .poll_max = "100ms");
HF_TOOL(act, .name = "guarded", .approval = "required");
HF_TOOL(act, .name = "metered", .budget = 1000, .budget_of = "/cents");
HF_TOOL(undo, .capability = HF_IDEMPOTENCY_KEY, .retention = "1h");

static void saga(struct hf *f)
{
    const char *tool = hf_get_string(f, f->input, "/tool");
    if (hf_need(f, hf_call(f, "first", tool, f->input, "undo")) &&
        hf_need(f, hf_signal(f, "end", "end", HF_FOREVER)))
        hf_succeed(f, f->input);
}
HF_HANDLER(saga);

static void stubborn(struct hf *f)
{
    hf_retry(f, "never", 10);
}
HF_HANDLER(stubborn, .name = "limited", .max_attempts = 2);
