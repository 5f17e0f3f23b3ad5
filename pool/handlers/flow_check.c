#include "pool/handlers/flow_check.h"

#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/c_locale.h"
#include "base/clock.h"
#include "base/environment.h"
#include "base/shell.h"
#include "base/supervisor.h"
#include "pool/handlers/runner_int.h"
#include "pool/run/give_back_int.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/journal.h"
#include "sdk/c/include/holdfast/plugin.h"
#include "worker/library.h"

#define ANSWER_SECONDS 60
#define ANSWER_US (ANSWER_SECONDS * CLOCK_SECOND)

static const char unanswered[] =
    "it gave no answer; it has crashed, or was not built with the flow.h of this release";

struct flow_checker {
    const struct config_handler *handler;
    struct arena *arena;
    const struct holdfast_plugin *plugin; /* NULL until opened */
    void *state;
};

bool flow_check_applies(const struct json_value *context, struct arena *arena)
{
    return json_get(json_get(context, "checkpoint"), "$flow") != NULL ||
           journal_has_mark(json_write(json_get(context, "journal"), arena));
}

struct flow_checker *flow_checker_new(const struct config_handler *handler, struct arena *arena)
{
    struct flow_checker *checker = arena_alloc(arena, sizeof(*checker));
    *checker = (struct flow_checker){.handler = handler, .arena = arena};
    return checker;
}

const char *flow_checker_digest(struct flow_checker *checker)
{
    struct library library;
    if (library_load(checker->handler->library, &library) != NULL)
        return NULL;
    (void)library_make_private(&library);
    return arena_dup_text(checker->arena, span_of(library.digest.text));
}

/* ---- Answers ---- */

static const struct json_value *parse(struct span text, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value = NULL;
    struct json_error error;
    return text.n > 0 && json_parse(text, &limits, arena, &value, &error) ? value : NULL;
}

/* flow.h repeats the intent of a call to add an undo, which the pod refuses if the request has
 * changed. Returns the name of such a call. A masked history has no digests to compare. */
static struct span changed_call(const struct json_value *context, const struct json_value *decision,
                                struct arena *arena)
{
    if (json_bool(json_get(context, "masked")))
        return SPAN_NULL;
    for (struct json_iter intent = json_iter(json_get(decision, "intents")); json_next(&intent);) {
        const struct json_value *request = json_get(intent.value, "request");
        if (request == NULL || !json_is(json_get(intent.value, "undo"), JSON_OBJECT))
            continue;
        struct span name = json_text(json_get(intent.value, "id"));
        struct span digest = digest_canonical(canon_write(request, arena), arena);
        for (struct json_iter it = json_iter(json_get(context, "operations")); json_next(&it);)
            if (span_eq(json_text(json_get(it.value, "step_id")), name) &&
                !span_eq(json_text(json_get(it.value, "request_digest")), digest))
                return name;
    }
    return SPAN_NULL;
}

/* False if `answer` is not a decision. */
static bool judge(struct flow_check *check, struct span answer, struct arena *arena)
{
    const struct json_value *decision = parse(answer, arena);
    if (!json_bool(json_get(decision, "replays")))
        return false;
    const struct json_value *failure = json_get(decision, "failure");
    struct span changed = changed_call(check->context, decision, arena);
    if (!span_is_null(changed))
        check->failure = parse(give_back_unfit_undo(changed, arena), arena);
    else if (json_bool(json_get(decision, "retry")) &&
             span_eq_text(json_text(json_get(failure, "reason")), "replay_diverged"))
        check->failure = failure;
    return true;
}

static struct span context_to_check(const struct flow_check *check, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *context = json_new_copy(b, check->context);
    json_set(b, context, SPAN_LIT("check"), json_new_bool(b, true));
    return json_build(b, context);
}

/* ---- Plugins ---- */

struct plugin_call {
    struct holdfast_step step; /* first, so that the callbacks can cast it */
    struct arena *arena;
    struct span context, answer;
};

static const char *get(struct holdfast_step *step, const char *pointer)
{
    struct plugin_call *call = (struct plugin_call *)step;
    if (*pointer == '\0')
        return call->context.p;
    locale_t of_plugin = c_locale_enter();
    const struct json_value *value =
        json_pointer(parse(call->context, call->arena), span_of(pointer), NULL);
    const char *json = value != NULL ? json_write(value, call->arena).p : NULL;
    (void)uselocale(of_plugin);
    return json;
}

static void decide(struct holdfast_step *step, const char *json)
{
    struct plugin_call *call = (struct plugin_call *)step;
    call->answer = arena_dup(call->arena, span_of(json));
}

static void fail(struct holdfast_step *step, [[maybe_unused]] const char *message)
{
    ((struct plugin_call *)step)->answer = SPAN_NULL;
}

static bool should_stop([[maybe_unused]] struct holdfast_step *step)
{
    return false;
}

static void close_plugin(void *argument)
{
    const struct flow_checker *checker = argument;
    c_locale_leave();
    if (checker->plugin->close != NULL)
        checker->plugin->close(checker->state);
    (void)c_locale_enter();
}

static const char *open_plugin(struct flow_checker *checker)
{
    struct library library;
    const char *error = library_load(checker->handler->library, &library);
    if (error != NULL)
        return error;
    /* Without this symbol, the library would execute the run's next step. */
    if (dlsym(library.handle, "holdfast_flow_checks") == NULL)
        return "it does not export holdfast_flow_checks; build it with the flow.h of this release";
    c_locale_leave();
    if (library.exports->open != NULL)
        error = library.exports->open(checker->handler->argument, &checker->state);
    (void)c_locale_enter();
    if (error == NULL) {
        checker->plugin = library.exports;
        arena_defer(checker->arena, close_plugin, checker);
    }
    return error;
}

static char last_words[400];

static void exit_with_last_words([[maybe_unused]] int number)
{
    (void)!write(STDERR_FILENO, last_words, strlen(last_words));
    _exit(2);
}

/* A plugin shares this process, so its crash or hang has to be reported from a signal handler. */
static void call_guarded(const struct flow_checker *checker, const struct flow_check *check,
                         struct plugin_call *call)
{
    static const int fatal[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT, SIGALRM};
    const struct sigaction report = {.sa_handler = exit_with_last_words};
    struct sigaction before[COUNT_OF(fatal)];
    (void)snprintf(last_words, sizeof last_words,
                   "holdfast: handler %s has crashed or taken over %d s at task %.200s\n",
                   checker->handler->name, ANSWER_SECONDS,
                   json_write(json_get(check->context, "task_id"), call->arena).p);
    for (size_t i = 0; i < COUNT_OF(fatal); i++)
        (void)sigaction(fatal[i], &report, &before[i]);
    (void)alarm(ANSWER_SECONDS);
    c_locale_leave();
    checker->plugin->step(checker->state, &call->step);
    (void)c_locale_enter();
    (void)alarm(0);
    for (size_t i = 0; i < COUNT_OF(fatal); i++)
        (void)sigaction(fatal[i], &before[i], NULL);
}

static const char *check_with_plugin(struct flow_checker *checker, struct flow_check *checks,
                                     size_t n, struct arena *arena)
{
    const char *error = checker->plugin == NULL ? open_plugin(checker) : NULL;
    if (checker->plugin == NULL)
        return error;
    for (size_t i = 0; i < n; i++) {
        struct plugin_call call = {.step = {get, decide, fail, should_stop},
                                   .arena = arena,
                                   .context = context_to_check(&checks[i], arena)};
        call_guarded(checker, &checks[i], &call);
        if (!judge(&checks[i], call.answer, arena))
            return unanswered;
    }
    return NULL;
}

/* ---- Programs ---- */

struct program {
    struct supervised process; /* first, so that the callbacks can cast it */
    struct flow_check *checks;
    size_t n, answered;
    struct arena *arena;
};

static void read_line(struct supervised *process, struct span line)
{
    struct program *program = (struct program *)process;
    if (program->answered < program->n &&
        judge(&program->checks[program->answered], line, program->arena)) {
        program->answered++;
        process->deadline_us = clock_deadline_us(ANSWER_US);
    }
}

static void notice_exit(struct supervised *process)
{
    if (process->exited && process->output_closed)
        supervised_kill(process);
}

/* A program of an earlier release skips these lines, and exits at the end of its input. */
static const char *check_with_program(const struct config_handler *handler,
                                      struct flow_check *checks, size_t n, struct arena *arena)
{
    static const struct supervised_ops ops = {
        .output = read_line, .too_long = supervised_kill, .closed = notice_exit};
    struct supervisor supervisor;
    supervisor_init(&supervisor);
    struct program program = {
        .process = {.supervisor = &supervisor, .ops = &ops, .max_line = DECISION_MAX_BYTES},
        .checks = checks,
        .n = n,
        .arena = arena,
    };
    struct supervised *process = &program.process;
    const char *const argv[] = {"/bin/sh", "-c", shell_command(handler->command, arena), NULL};
    const char *error = NULL;
    if (supervised_start(process, argv, environment_inherited(handler->env, 0, arena, NULL),
                         STDERR_FILENO)) {
        for (size_t i = 0; i < n; i++)
            text_addf(&process->input, "{\"check\":%s}\n", context_to_check(&checks[i], arena).p);
        process->input_complete = true;
        process->deadline_us = clock_deadline_us(ANSWER_US);
        supervised_flush(process);
    } else {
        error = strerror(errno);
    }
    while (supervised_running(process) && program.answered < n)
        supervisor_poll(&supervisor, CLOCK_FOREVER);
    supervisor_close(&supervisor, CLOCK_SECOND, 0);
    return error == NULL && program.answered < n ? unanswered : error;
}

const char *flow_check(struct flow_checker *checker, struct flow_check *checks, size_t n,
                       struct arena *arena)
{
    return checker->handler->kind == HANDLER_PLUGIN
               ? check_with_plugin(checker, checks, n, arena)
               : check_with_program(checker->handler, checks, n, arena);
}
