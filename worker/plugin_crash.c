/* Names the call in which a plugin crashes or exits.
 *
 * The thread writes a line to standard error, and then waits briefly, so that the rest of the pod
 * can record the crash against this call alone. If the pod is too damaged for that, the claim
 * expires, which counts as a crash of every call that was executing. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/log.h"
#include "worker/plugin_int.h"

enum { NAP_NS = 20'000'000, NAPS = 100, SIGNAL_STACK_BYTES = 128 << 10 };

static const int fatal[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT, SIGTRAP};
static struct sigaction previous[COUNT_OF(fatal)];

static thread_local struct {
    struct worker_plugin *plugin;
    uint64_t id; /* 0 between calls */
    const char *tool, *operation_id;
} current;

static void executing(uint64_t id, const char *tool, const char *operation_id)
{
    current.tool = tool;
    current.operation_id = operation_id;
    current.id = id;
}

/* Names and IDs have no character that JSON would escape. This is safe in a signal handler. */
static void write_last_words(void)
{
    const char *const parts[] = {"{\"level\":\"error\",\"event\":\"tool.crashed\",\"tool\":\"",
                                 current.tool, "\",\"operation_id\":\"", current.operation_id,
                                 "\"}\n"};
    char line[512];
    size_t n = 0;
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        size_t length = strnlen(parts[i], sizeof(line) - n);
        memcpy(line + n, parts[i], length);
        n += length;
    }
    (void)!write(STDERR_FILENO, line, n);
}

static void report(void)
{
    uint64_t id = current.id;
    if (id == 0)
        return;
    current.id = 0;
    write_last_words();
    bool posted = false; /* other threads may have crashed too */
    for (int i = 0; i < NAPS; i++) {
        uint64_t none = 0;
        posted = posted || atomic_compare_exchange_strong(&current.plugin->crashed_id, &none, id);
        (void)nanosleep(&(struct timespec){.tv_nsec = NAP_NS}, NULL);
    }
}

static void on_fatal_signal(int number, siginfo_t *info, [[maybe_unused]] void *context)
{
    report();
    for (size_t i = 0; i < COUNT_OF(fatal); i++)
        if (fatal[i] == number)
            (void)sigaction(number, &previous[i], NULL);
    /* A fault happens again on return, so a core dump shows its instruction. */
    if (info->si_code <= 0 || number == SIGTRAP)
        (void)raise(number);
}

/* The handler needs a stack of its own after an overflow. This frame is far from the end. */
static void guard(const struct holdfast_host *host, void (*run)(void *), void *argument)
{
    char bytes[SIGNAL_STACK_BYTES];
    stack_t before;
    sigset_t signals;
    sigemptyset(&signals);
    for (size_t i = 0; i < COUNT_OF(fatal); i++)
        sigaddset(&signals, fatal[i]);
    CHECK(sigaltstack(&(stack_t){.ss_sp = bytes, .ss_size = sizeof(bytes)}, &before) == 0);
    CHECK(pthread_sigmask(SIG_UNBLOCK, &signals, NULL) == 0);
    current.plugin = (struct worker_plugin *)host;
    run(argument);
    CHECK(sigaltstack(&before, NULL) == 0);
}

static void install(void)
{
    const struct sigaction action = {.sa_sigaction = on_fatal_signal,
                                     .sa_flags = SA_SIGINFO | SA_ONSTACK};
    for (size_t i = 0; i < COUNT_OF(fatal); i++)
        CHECK(sigaction(fatal[i], &action, &previous[i]) == 0);
    CHECK(atexit(report) == 0);
}

void plugin_watch_crashes(struct worker_plugin *plugin)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(pthread_once(&once, install) == 0);
    plugin->host.guard = guard;
    plugin->host.executing = executing;
}

void plugin_note_crash(struct worker_process *p)
{
    struct worker_plugin *plugin = p->worker->plugin;
    uint64_t id = plugin != NULL ? atomic_exchange(&plugin->crashed_id, 0) : 0;
    if (id == 0)
        return;
    p->draining = true;
    struct worker_call *call = calls_find(p, id);
    struct text detail CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&detail,
              "the plugin of worker %s crashed or exited in this call, which ended its pod",
              p->worker->config->name);
    if (call != NULL)
        call->ops->lost(call,
                        &(struct worker_loss){.detail = detail.p, .delivered = true, .calls = 1});
}
