/* The passes of an invocation, and the entry points of plugins and exec programs. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_INVOKE_H
#define HOLDFAST_FLOW_INVOKE_H

#ifdef __cpp_exceptions
#include <exception>
#endif

#if !defined __cplusplus && _POSIX_C_SOURCE < 200809L /* hidden by -std=c11 */
FILE *fdopen(int, const char *);
ssize_t getline(char **, size_t *, FILE *);
#endif

/* Tells holdfast replay that a plugin executes no step for a context with "check". */
#ifdef __cplusplus
extern "C" {
#endif
extern __attribute__((weak, visibility("default"))) const bool holdfast_flow_checks;
const bool holdfast_flow_checks = true;
#ifdef __cplusplus
}
#endif

/* ---- Passes ---- */

HFI_PRIVATE void hfi_pass_open(struct hfi_pass *pass, struct hfi_invocation *invocation,
                               const struct hfi_mark *mark)
{
    memset(pass, 0, sizeof *pass);
    hfi_memory_open(&pass->memory, &invocation->memory, &invocation->error);
    pass->shown.context = invocation->context;
    pass->shown.input = hf_get(invocation->context, "/input");
    pass->shown.doc = yyjson_mut_doc_new(&pass->memory.allocator);
    pass->shown.state = invocation->state;
    pass->invocation = invocation;
    pass->out = yyjson_mut_doc_new(&pass->memory.allocator);
    pass->mark = mark;
    pass->position = invocation->journal_length;
    pass->idle.shown.name = "";
    pass->idle.shown.signal = "";
    pass->idle.record = &pass->idle_record;
    size_t signal_count = yyjson_arr_size(hf_get(invocation->context, "/signals"));
    pass->taken = HFI_NEW(&pass->memory, bool, signal_count);
    for (struct hfi_record *record = invocation->first_record; record != NULL;
         record = record->next)
        record->action = NULL;
}

HFI_PRIVATE void hfi_call_handler(struct hfi_pass *pass)
{
    if (hfi_is_closed(pass))
        return;
#ifdef __cpp_exceptions
    try {
        pass->invocation->handler(&pass->shown);
    } catch (const std::exception &exception) {
        hfi_mistake(pass, "exception", exception.what());
    } catch (...) {
        hfi_mistake(pass, "exception", "of an unknown type");
    }
#else
    pass->invocation->handler(&pass->shown);
#endif
}

/* Repeats the pass of a mark. True if the run may advance; `pass` is then closed. Otherwise it has
 * the invocation's decision. */
HFI_PRIVATE bool hfi_verify(struct hfi_pass *pass, struct hfi_invocation *invocation,
                            const struct hfi_mark *mark)
{
    if (mark == NULL)
        return true;
    hfi_pass_open(pass, invocation, mark);
    hfi_call_handler(pass);
    if (hfi_has_error(invocation) || invocation->stopped || pass->adopting ||
        pass->ending == HFI_RETRY)
        return false;
    hfi_compare_with_mark(pass);
    if (!hfi_compare_undos(pass))
        return false;
    hfi_memory_close(&pass->memory);
    return true;
}

HFI_PRIVATE void hfi_advance(struct hfi_pass *pass, struct hfi_invocation *invocation)
{
    hfi_pass_open(pass, invocation, NULL);
    pass->unverified_left = hfi_find_unverified(invocation);
    hfi_call_handler(pass);
    if (pass->ending != HFI_RETRY && !pass->adopting)
        hfi_compare_with_unverified(pass);
    /* A step has compared them before it executed, and its result must not be discarded. */
    if (pass->step == NULL && !pass->adopting)
        (void)hfi_compare_undos(pass);
}

/* Executes the passes, and leaves the one that has the decision open in `pass`. */
HFI_PRIVATE void hfi_execute_passes(struct hfi_pass *pass, struct hfi_invocation *invocation)
{
    const struct hfi_mark *last = invocation->mark;
    if (!hfi_verify(pass, invocation, hfi_last_whole_mark(invocation)))
        return;
    if (last != NULL && last->partial && !hfi_verify(pass, invocation, last))
        return;
    hfi_advance(pass, invocation);
}

/* ---- Invocations ---- */

HFI_PRIVATE void hfi_invocation_open(struct hfi_invocation *invocation,
                                     void (*handler)(struct hf *f), void *state)
{
    memset(invocation, 0, sizeof *invocation);
    hfi_memory_open(&invocation->memory, NULL, &invocation->error);
    invocation->handler = handler;
    invocation->state = state;
}

/* Loads the context, which is at `pointer` in `json`. */
HFI_PRIVATE void hfi_load(struct hfi_invocation *invocation, const char *json, const char *pointer)
{
    yyjson_doc *doc = hfi_read(&invocation->memory, json, YYJSON_READ_BIGNUM_AS_RAW);
    hfi_keep_digits(&invocation->memory, doc, json);
    invocation->context = hf_get(yyjson_doc_get_root(doc), pointer);
    if (invocation->context == NULL)
        hfi_set_error(&invocation->error, "the context", "not JSON");
    invocation->null = hfi_parse(&invocation->memory, "null");
    invocation->checks = yyjson_get_bool(yyjson_obj_get(invocation->context, "check"));
    hfi_load_journal(invocation);
    invocation->now = hfi_run_time(invocation, invocation->context, "now");
    invocation->as_of = hfi_run_time(invocation, invocation->context, "as_of");
    hfi_load_checkpoint(invocation);
    hfi_load_operations(invocation);
}

/* Writes the decision for an error, without allocating. */
HFI_PRIVATE void hfi_write_error(const struct hfi_pass *pass, char *decision, size_t size)
{
    struct hfi_invocation *invocation = pass->invocation;
    /* The run has passed this part with other code, so the new code would stop it. */
    bool fails_check = invocation->checks && pass->mark != NULL;
    for (char *at = invocation->error.text; *at != '\0'; at++)
        if (*at < ' ' || *at > '~' || *at == '"' || *at == '\\')
            *at = '?';
    (void)snprintf(decision, size,
                   "{\"decision\":\"fail\",\"retry\":true,\"consume\":[],\"replays\":true,"
                   "\"failure\":{\"reason\":\"%s\",\"detail\":\"%s\"}}",
                   fails_check ? "replay_diverged" : "handler_error", invocation->error.text);
}

/* Passes the decision to the plugin's step, or else writes it to `out`, and closes the invocation.
 * False if there is no decision, after a stop. */
HFI_PRIVATE bool hfi_answer(struct hfi_invocation *invocation, FILE *out)
{
    struct hfi_pass pass;
    char error_decision[sizeof invocation->error.text + 160];
    hfi_execute_passes(&pass, invocation);
    if (pass.adds_undos && pass.diverged_at == NULL) {
        hfi_request_repeats(&pass);
        hfi_memory_close(&pass.memory);
        hfi_execute_passes(&pass, invocation);
    }
    const char *decision = hfi_has_error(invocation) ? NULL : hfi_decide(&pass);
    if (decision == NULL) {
        hfi_write_error(&pass, error_decision, sizeof error_decision);
        decision = error_decision;
    }
    bool answers = !invocation->stopped || pass.yielded;
    if (answers && invocation->step != NULL)
        invocation->step->decide(invocation->step, decision);
    else if (answers && out != NULL)
        (void)fprintf(out, "%s\n", decision);
    hfi_memory_close(&pass.memory);
    hfi_memory_close(&invocation->memory);
    return answers;
}

HFI_API void hf_invoke(struct holdfast_step *step, void (*handler)(struct hf *f), void *state)
{
    struct hfi_invocation invocation;
    hfi_invocation_open(&invocation, handler, state);
    invocation.step = step;
    hfi_load(&invocation, step->get(step, ""), "");
    (void)hfi_answer(&invocation, NULL);
}

/* Where a line of standard input has a context, or NULL. */
HFI_PRIVATE const char *hfi_context_pointer(const char *line)
{
    static const char invoke[] = "{\"context\"";
    static const char check[] = "{\"check\"";
    if (strncmp(line, invoke, strlen(invoke)) == 0)
        return "/context";
    return strncmp(line, check, strlen(check)) == 0 ? "/check" : NULL;
}

HFI_API int hf_serve(void (*handler)(struct hf *f), void *state)
{
    int fd = dup(STDOUT_FILENO);
    FILE *out = fd < 0 ? NULL : fdopen(fd, "w");
    if (out == NULL)
        return EXIT_FAILURE;
    char *line = NULL;
    size_t size = 0;
    bool serves = dup2(STDERR_FILENO, STDOUT_FILENO) == STDOUT_FILENO;
    while (serves && getline(&line, &size, stdin) > 0) {
        const char *pointer = hfi_context_pointer(line);
        if (pointer == NULL)
            continue; /* a stop that arrived after its invocation had ended */
        struct hfi_invocation invocation;
        hfi_invocation_open(&invocation, handler, state);
        hfi_load(&invocation, line, pointer);
        serves = hfi_answer(&invocation, out) && fflush(out) == 0;
    }
    free(line);
    return fclose(out) == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

#define HFI_DEFINE_ENTRY_POINTS(handler)                                                           \
    int main(void)                                                                                 \
    {                                                                                              \
        return hf_serve(handler, NULL);                                                            \
    }                                                                                              \
    static void hfi_plugin_step(void *state, struct holdfast_step *step)                           \
    {                                                                                              \
        hf_invoke(step, handler, state);                                                           \
    }                                                                                              \
    const struct holdfast_plugin holdfast_plugin = {HOLDFAST_PLUGIN_ABI, NULL, hfi_plugin_step,    \
                                                    NULL}

#endif
