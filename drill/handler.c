// What the drill's own runs execute: a handler of kind exec that does what the run's input says, so
// that a letter decides what happens and when.
//
//   {"saves": 2}                 two intermediate checkpoints, {"saved": 1} and {"saved": 2}
//   {"wait": "/dir/go"}          then waits until /dir/go.<epoch> is there
//   {"die": true}                kills its own pod, as one that exhausts the machine would
//   {"signal": "go", "ms": 500}  waits for that signal, at most so long; success with what woke it
//   {"tool": "drill_key", "calls": 2}  that many calls at once; success when all are settled
//   {"output_bytes": 2000000}    success with an output of that size
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <signal.h>

#include "base/arena.h"
#include "base/text.h"
#include "drill/drill.h"
#include "schemas/codec/json.h"

enum { LOOK_US = 20 * 1000 };

static char *line_p;
static size_t line_size;
static pid_t parent;

// NULL: the pod has closed the pipe.
static const struct json_value *hear(struct arena *arena)
{
    const struct json_value *v = NULL;
    struct json_error problem;
    ssize_t n = getline(&line_p, &line_size, stdin);
    if (n <= 0 || !json_parse((struct span){line_p, (size_t)n}, NULL, arena, &v, &problem))
        exit(0);
    return v;
}

static void say(const char *format, ...) __attribute__((format(printf, 1, 2)));
static void say(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
    fflush(stdout);
}

static pid_t parent_of(pid_t pid)
{
    char path[64], line[512] = "";
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    FILE *in = fopen(path, "r");
    const char *read = in != NULL ? fgets(line, sizeof line, in) : NULL;
    if (in != NULL)
        fclose(in);
    const char *end = read != NULL ? strrchr(line, ')') : NULL; // of the name: "12 (name) S 11 …"
    return end != NULL && strlen(end) >= 4 ? (pid_t)strtol(end + 4, NULL, 10) : 0;
}

static bool runs_our_program(pid_t pid)
{
    char path[64];
    struct stat ours, its;
    snprintf(path, sizeof path, "/proc/%d/exe", (int)pid);
    return stat("/proc/self/exe", &ours) == 0 && stat(path, &its) == 0 &&
           ours.st_dev == its.st_dev && ours.st_ino == its.st_ino;
}

// There may be a shell between the pod and this process. The pod's own parent is the drill, which
// runs this program, too.
static void kill_pod(void)
{
    pid_t pid = getppid();
    for (int hops = 0; hops < 8 && pid > 1 && !runs_our_program(pid); hops++)
        pid = parent_of(pid);
    if (pid > 1 && runs_our_program(pid))
        kill(pid, SIGKILL);
    pause(); // we die with it
}

static void wait_for_file(struct span name, int64_t epoch)
{
    char path[4200];
    struct stat there;
    snprintf(path, sizeof path, "%.*s.%lld", SPAN_ARG(name), (long long)epoch);
    while (stat(path, &there) != 0) {
        if (getppid() != parent)
            exit(0); // the pod is dead, and nobody waits for us
        usleep(LOOK_US);
    }
}

static bool save(struct arena *arena, int64_t n)
{
    say("{\"save\":{\"saved\":%lld}}", (long long)n);
    return json_get(hear(arena), "revision") != NULL;
}

static void decide_signal(const struct json_value *context, const struct json_value *input)
{
    struct span woke = json_text(json_get(context, "woke_reason"));
    int64_t ms = 0;
    if (woke.n > 0) {
        say("{\"decision\":\"succeed\",\"output\":{\"woke\":\"%.*s\",\"signals\":%zu}}",
            SPAN_ARG(woke), json_count(json_get(context, "signals")));
        return;
    }
    if (!json_integer(json_get(input, "ms"), &ms))
        ms = 60000;
    say("{\"decision\":\"wait_signal\",\"name\":\"%.*s\",\"ms\":%lld}",
        SPAN_ARG(json_text(json_get(input, "signal"))), (long long)ms);
}

static void decide_calls(const struct json_value *input)
{
    int64_t calls = 1;
    struct text t = TEXT_EMPTY;
    if (!json_integer(json_get(input, "calls"), &calls))
        calls = 1;
    for (int64_t i = 1; i <= calls; i++)
        text_addf(&t, "%s{\"id\":\"call%lld\",\"tool\":\"%.*s\",\"request\":{\"n\":%lld}}",
                  i > 1 ? "," : "", (long long)i, SPAN_ARG(json_text(json_get(input, "tool"))),
                  (long long)i);
    say("{\"decision\":\"plan\",\"checkpoint\":{\"planned\":true},\"wait\":\"all\",\"intents\":[%s]"
        "}",
        t.p);
    text_free(&t);
}

static void decide_large(int64_t bytes)
{
    char *body = malloc((size_t)bytes + 1);
    if (body == NULL)
        exit(1);
    memset(body, 'x', (size_t)bytes);
    body[bytes] = '\0';
    say("{\"decision\":\"succeed\",\"output\":{\"large\":\"%s\"}}", body);
    free(body);
}

static void step(struct arena *arena, const struct json_value *context)
{
    const struct json_value *input = json_get(context, "input");
    int64_t epoch = 0, saves = 0, bytes = 0;
    if (!json_integer(json_get(context, "epoch"), &epoch) ||
        !json_integer(json_get(input, "saves"), &saves))
        saves = 0;
    if (json_count(json_get(context, "operations")) > 0) {
        say("{\"decision\":\"succeed\",\"output\":{\"operations\":%zu,\"by_epoch\":%lld}}",
            json_count(json_get(context, "operations")), (long long)epoch);
        return;
    }
    if (json_bool(json_get(input, "die")))
        kill_pod();
    for (int64_t n = 1; n <= saves; n++)
        if (!save(arena, n)) { // stopped, or another state is stored: this execution is over
            say("{\"decision\":\"continue\"}");
            return;
        }
    if (json_get(input, "wait") != NULL)
        wait_for_file(json_text(json_get(input, "wait")), epoch);
    if (json_get(input, "signal") != NULL)
        decide_signal(context, input);
    else if (json_get(input, "tool") != NULL)
        decide_calls(input);
    else if (json_integer(json_get(input, "output_bytes"), &bytes) && bytes > 0)
        decide_large(bytes);
    else
        say("{\"decision\":\"succeed\",\"output\":{\"by_epoch\":%lld}}", (long long)epoch);
}

int drill_handler(void)
{
    struct arena *arena = arena_new();
    parent = getppid();
    for (;;) {
        arena_reset(arena);
        const struct json_value *context = json_get(hear(arena), "context");
        if (context != NULL) // a late {"stop": …} belongs to a step that has ended
            step(arena, context);
    }
}
