/* The messages of sdk/worker-protocol.md, and the entry points. A plugin exchanges the same
 * messages as a program, so the pod treats the tools of both like those of an SDK. The pod invokes
 * the handlers like those of flow.h: through holdfast_plugin, or in further processes. */
#include "../worker.h"

#ifndef HOLDFAST_WORKER_SERVE_H
#define HOLDFAST_WORKER_SERVE_H

#define HFI_QUEUE_POLL_MS 20
#define HFI_READ_BYTES 65536

static volatile sig_atomic_t hfi_terminated; /* a program has received SIGTERM */

/* ---- Messages ---- */

HFI_PRIVATE void hfi_receive_call(struct hfi_server *server, uint64_t id, bool is_lookup,
                                  const char *json)
{
    struct hfi_op *op = hfi_op_new();
    if (op == NULL) {
        hfi_send_fixed(server, id, "not_sent {\"detail\":\"out of memory\"}");
        return;
    }
    op->id = id;
    op->is_lookup = is_lookup;
    op->stop.stopping = &server->stopping;
    op->shown.state = server->state;
    const struct hfi_tool *tool = hfi_op_load(op, json) ? hfi_find_tool(op->shown.tool) : NULL;
    if (tool != NULL)
        op->function = is_lookup ? tool->options.lookup : tool->function;
    if (op->function != NULL) {
        hfi_enqueue(server, op);
        return;
    }
    hf_not_sent(&op->shown, "the worker cannot read the call, or lacks its function", HF_BACKOFF);
    hfi_finish(server, op);
}

/* `line` is "ID VERB JSON". */
HFI_PRIVATE void hfi_receive(struct hfi_server *server, char *line)
{
    char *verb = NULL;
    uint64_t id = strtoull(line, &verb, 10);
    char *json = *verb == ' ' ? strchr(++verb, ' ') : NULL;
    if (json == NULL)
        return;
    *json++ = '\0';
    if (hfi_equals(verb, "invoke") || hfi_equals(verb, "lookup"))
        hfi_receive_call(server, id, hfi_equals(verb, "lookup"), json);
    else if (hfi_equals(verb, "ping"))
        hfi_send(server, "0 pong {}\n");
    else if (hfi_equals(verb, "check")) /* holdfast replay has found no handler for a run */
        hfi_send_fixed(server, id,
                       "checked {\"failure\":{\"reason\":\"replay_diverged\","
                       "\"detail\":\"the worker does not declare this handler\"}}");
}

/* Reads once, and handles the lines that are complete. False at the end of the input. */
HFI_PRIVATE bool hfi_read_messages(struct hfi_server *server, struct hfi_text *pending)
{
    char bytes[HFI_READ_BYTES];
    ssize_t count = read(server->host->input, bytes, sizeof bytes);
    if (count <= 0)
        return count < 0 && errno == EINTR;
    for (const char *at = bytes, *end = bytes + count; at < end;) {
        const char *newline = (const char *)memchr(at, '\n', (size_t)(end - at));
        hfi_text_add_bytes(pending, at, (size_t)((newline != NULL ? newline : end) - at));
        if (pending->memory->error->text[0] != '\0')
            return false;
        if (newline == NULL)
            break;
        hfi_receive(server, pending->data);
        hfi_free(pending->memory, pending->data);
        *pending = hfi_text_new(pending->memory);
        at = newline + 1;
    }
    return true;
}

HFI_PRIVATE void hfi_read_until_end(struct hfi_server *server, struct hfi_memory *memory)
{
    struct hfi_text pending = hfi_text_new(memory);
    for (bool reading = true, draining = false; reading;) {
        struct pollfd input = {server->host->input, POLLIN, 0};
        if (poll(&input, 1, hfi_turn_away_late(server) ? HFI_QUEUE_POLL_MS : -1) > 0)
            reading = hfi_read_messages(server, &pending);
        if (hfi_terminated && !draining) {
            hfi_send(server, "0 drain {}\n");
            draining = true;
        }
    }
}

/* Sets the memory's error if it cannot serve. */
HFI_PRIVATE void hfi_open_and_serve(struct hfi_server *server, struct hfi_memory *memory)
{
    const struct holdfast_host *host = server->host;
    const struct hf_worker_options *options = &hfi_declared.worker;
    hfi_check_declarations(memory->error);
    const char *hello = hfi_hello(memory, host->build);
    if (memory->error->text[0] != '\0')
        return;
    const char *problem = NULL;
    if (host->serves && options->open != NULL)
        problem = options->open(host->argument, &server->state);
    if (problem != NULL) {
        hfi_set_error(memory->error, "open", problem);
        return;
    }
    hfi_send(server, hello);
    hfi_read_until_end(server, memory);
    hfi_stop_threads(server);
    if (host->serves && options->close != NULL)
        options->close(server->state);
}

/* See holdfast_worker in plugin.h. */
HFI_PRIVATE void hfi_serve_tools(const struct holdfast_host *host, char *error, size_t error_size)
{
    struct hfi_error problem = {""};
    struct hfi_memory memory;
    hfi_memory_open(&memory, NULL, &problem);
    struct hfi_server server;
    memset(&server, 0, sizeof server);
    server.host = host;
    pthread_mutex_init(&server.output_lock, NULL);
    pthread_mutex_init(&server.lock, NULL);
    pthread_cond_init(&server.changed, NULL);
    hfi_open_and_serve(&server, &memory);
    pthread_cond_destroy(&server.changed);
    pthread_mutex_destroy(&server.lock);
    pthread_mutex_destroy(&server.output_lock);
    hfi_memory_close(&memory);
    (void)snprintf(error, error_size, "%s", problem.text);
}

/* ---- Handlers ---- */

HFI_PRIVATE void hfi_call_declared_handler(struct hf *f)
{
    const char *name = hfi_string_field(f->context, "handler");
    const struct hfi_handler *handler = hfi_find_handler(name);
    if (handler != NULL)
        handler->function(f);
    else
        hfi_mistake(hfi_pass_of(f), name, "no HF_HANDLER() has this name");
}

HFI_PRIVATE void hfi_invoke_declared_handler(void *state, struct holdfast_step *step)
{
    hf_invoke(step, hfi_call_declared_handler, state);
}

/* ---- Programs ---- */

/* Unlike an ignored SIGPIPE, a handler is not inherited by the programs that a tool starts. */
HFI_PRIVATE void hfi_note_signal(int number)
{
    if (number == SIGTERM)
        hfi_terminated = 1;
    (void)signal(number, hfi_note_signal); /* under -std=c11, each signal resets it */
}

/* Writes a hash of the executable. False if that cannot be read. */
HFI_PRIVATE bool hfi_program_build(char *build, size_t size)
{
    FILE *program = fopen("/proc/self/exe", "rb");
    if (program == NULL)
        return false;
    uint64_t hash = HFI_HASH_START;
    unsigned char bytes[4096];
    for (size_t count = sizeof bytes; count == sizeof bytes;) {
        count = fread(bytes, 1, sizeof bytes, program);
        for (size_t i = 0; i < count; i++)
            hash = (hash ^ bytes[i]) * UINT64_C(1099511628211);
    }
    bool complete = ferror(program) == 0;
    (void)fclose(program);
    (void)snprintf(build, size, "%016" PRIx64, hash);
    return complete;
}

HFI_PRIVATE int hfi_run_program(const char *argument)
{
    const char *role = getenv("HOLDFAST_WORKER_ROLE");
    if (role == NULL)
        return hf_serve(hfi_call_declared_handler, NULL);
    char build[24];
    struct holdfast_host host;
    memset(&host, 0, sizeof host);
    host.input = 3;
    host.output = 4;
    host.argument = argument;
    host.build = hfi_program_build(build, sizeof build) ? build : NULL;
    host.serves = !hfi_equals(role, "replay");
    (void)fcntl(host.input, F_SETFD, FD_CLOEXEC);
    (void)fcntl(host.output, F_SETFD, FD_CLOEXEC);
    (void)setvbuf(stdout, NULL, _IOLBF, 0); /* each line goes to the pod's log */
    (void)signal(SIGTERM, hfi_note_signal);
    (void)signal(SIGPIPE, hfi_note_signal);
    struct hfi_error error;
    hfi_serve_tools(&host, error.text, sizeof error.text);
    if (error.text[0] == '\0')
        return EXIT_SUCCESS;
    (void)fprintf(stderr, "%s\n", error.text);
    return EXIT_FAILURE;
}

/* ---- Entry points ----
 *
 * Every file defines them, and the linker keeps one of each. */

#ifndef HF_NO_MAIN
// NOLINTBEGIN(misc-definitions-in-headers,readability-redundant-declaration)
extern __attribute__((weak)) const struct holdfast_worker holdfast_worker;
const struct holdfast_worker holdfast_worker = {HOLDFAST_PLUGIN_ABI, hfi_serve_tools};

extern __attribute__((weak)) const struct holdfast_plugin holdfast_plugin;
const struct holdfast_plugin holdfast_plugin = {HOLDFAST_PLUGIN_ABI, NULL,
                                                hfi_invoke_declared_handler, NULL};

__attribute__((weak)) int main(int argc, char **argv)
{
    return hfi_run_program(argc > 1 ? argv[1] : "");
}
// NOLINTEND(misc-definitions-in-headers,readability-redundant-declaration)
#endif

#endif
