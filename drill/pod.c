// Pods of the drill: processes of this very program, `holdfast run`, with the user's configuration
// and the drill's own settings over it.
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "drill/drill_int.h"
#include "net/http_client.h"
#include "schemas/codec/json.h"

enum { READY_S = 40, END_S = 25, LOGGED_S = 40, LOOK_US = 50 * 1000, END_ALL_US = 4 * 1000 * 1000 };

static size_t add_sets(const char **argv, size_t n, const char *const *sets, size_t n_sets)
{
    for (size_t i = 0; i < n_sets && sets[i] != NULL; i++) {
        argv[n++] = "--set";
        argv[n++] = sets[i];
    }
    return n;
}

struct drill_pod *pod_start_under(struct letter *l, const char *prefix, const char *const sets[])
{
    struct drill *d = l->drill;
    const char *argv[2 * DRILL_MAX_SETS + 64];
    size_t n = 0;
    if (d->n_pods == DRILL_MAX_PODS) {
        letter_unreached(l, "the experiment exceeds %d pods", DRILL_MAX_PODS);
        return NULL;
    }
    struct drill_pod *pod = &d->pods[d->n_pods++];
    *pod = (struct drill_pod){0};
    snprintf(pod->name, sizeof pod->name, "drill-%s-p%zu", l->id, ++d->pods_made);
    pod->log = arena_printf(d->arena, "%s/%s.log", d->dir, pod->name);
    pod->process.name = pod->name;
    if (prefix != NULL) {
        argv[n++] = "/bin/sh";
        argv[n++] = "-c";
        argv[n++] = arena_printf(d->arena, "exec %s \"$@\"", prefix);
        argv[n++] = "sh";
    }
    argv[n++] = d->exe;
    argv[n++] = "run";
    if (d->options->config_file != NULL) {
        argv[n++] = "--config";
        argv[n++] = d->options->config_file;
    }
    argv[n++] = "--name";
    argv[n++] = pod->name;
    n = add_sets(argv, n, d->sets, d->n_sets);
    n = add_sets(argv, n, sets, 32);
    argv[n] = NULL;
    if (!process_start(&pod->process, argv, NULL, pod->log)) {
        letter_unreached(l, "%s could not be started: %s", pod->name, strerror(errno));
        return NULL;
    }
    return pod;
}

struct drill_pod *pod_start(struct letter *l, const char *const sets[])
{
    return pod_start_under(l, NULL, sets);
}

// Calls fn for every line that is JSON until it says false.
static void each_line(const struct drill_pod *pod,
                      bool (*fn)(void *opaque, const struct json_value *line), void *opaque)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    FILE *in = fopen(pod->log, "r");
    char *line = NULL;
    size_t size = 0;
    ssize_t n;
    bool on = true;
    while (in != NULL && on && (n = getline(&line, &size, in)) > 0) {
        const struct json_value *value;
        struct json_error problem;
        arena_reset(arena);
        if (json_parse((struct span){line, (size_t)n}, NULL, arena, &value, &problem))
            on = fn(opaque, value);
    }
    free(line);
    if (in != NULL)
        fclose(in);
}

static bool find_port(void *opaque, const struct json_value *line)
{
    uint16_t *port = opaque;
    struct span address = json_text(json_get(line, "address"));
    if (!span_eq_text(json_text(json_get(line, "event")), "console.listening") || address.n == 0)
        return true;
    const char *colon = strrchr(address.p, ':');
    *port = colon != NULL ? (uint16_t)strtol(colon + 1, NULL, 10) : 0;
    return true; // a later line is of a later start
}

struct search {
    const char *event, *key, *value;
    int64_t found;
};

static bool find_event(void *opaque, const struct json_value *line)
{
    struct search *s = opaque;
    if (!span_eq_text(json_text(json_get(line, "event")), s->event))
        return true;
    const struct json_value *there = s->key != NULL ? json_get(line, s->key) : NULL;
    int64_t number;
    char text[32];
    if (json_is(there, JSON_NUMBER) && json_integer(there, &number)) {
        snprintf(text, sizeof text, "%lld", (long long)number);
        s->found += strcmp(text, s->value) == 0;
    } else {
        s->found += s->key == NULL || span_eq_text(json_text(there), s->value);
    }
    return true;
}

int64_t pod_logged(const struct drill_pod *pod, const char *event, const char *key,
                   const char *value)
{
    struct search s = {event, key, value, 0};
    each_line(pod, find_event, &s);
    return s.found;
}

bool pod_must_log(struct letter *l, const struct drill_pod *pod, const char *what,
                  const char *event, const char *key, const char *value, int64_t before)
{
    struct arena *arena = l->drill->arena;
    int64_t deadline = clock_deadline_us(LOGGED_S * CLOCK_SECOND), n;
    while ((n = pod_logged(pod, event, key, value)) <= before && clock_mono_us() < deadline)
        if (!drill_nap(l->drill, LOOK_US))
            break;
    return letter_asserts(l, n > before, what, arena_printf(arena, "%s in the pod's log", event),
                          arena_printf(arena, "%lld times", (long long)(n - before)));
}

bool pod_ended(struct drill_pod *pod)
{
    return process_ended(&pod->process);
}

bool pod_ready(struct letter *l, struct drill_pod *pod)
{
    int64_t deadline = clock_deadline_us(READY_S * CLOCK_SECOND);
    char how[64];
    for (;;) {
        if (pod_ended(pod))
            return letter_unreached(l, "%s exited at startup: %s; its log is %s", pod->name,
                                    process_how(&pod->process, how, sizeof how), pod->log);
        if (pod->admin_port == 0)
            each_line(pod, find_port, &pod->admin_port);
        if (pod->admin_port != 0 &&
            process_port_answers(pod->admin_port, "GET /readyz HTTP/1.0\r\n\r\n", "HTTP/1.1 200"))
            return true;
        if (clock_mono_us() > deadline)
            return letter_unreached(l, "%s was not ready within %d s; its log is %s", pod->name,
                                    READY_S, pod->log);
        if (!drill_nap(l->drill, LOOK_US))
            return letter_unreached(l, "the drill was interrupted");
    }
}

bool pod_up(struct letter *l, struct drill_pod **ret, const char *const sets[])
{
    *ret = pod_start(l, sets);
    if (*ret == NULL || !pod_ready(l, *ret))
        return false;
    letter_step(l, "%s runs (pid %d)", (*ret)->name, (int)(*ret)->process.pid);
    return true;
}

static char state_of(pid_t pid)
{
    char path[64], line[512] = "";
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    FILE *in = fopen(path, "r");
    if (in == NULL)
        return '?';
    const char *read = fgets(line, sizeof line, in);
    fclose(in);
    const char *end = read != NULL ? strrchr(line, ')') : NULL;
    return end != NULL && end[1] == ' ' ? end[2] : '?';
}

bool pod_stop(struct letter *l, struct drill_pod *pod)
{
    int64_t deadline = clock_deadline_us(5 * CLOCK_SECOND);
    pid_t pid = pod->process.pid;
    if (pod_ended(pod) || kill(pid, SIGSTOP) != 0)
        return letter_unreached(l, "%s exited before it could be paused", pod->name);
    while (state_of(pid) != 'T') // a signal is only sent
        if (clock_mono_us() > deadline || !drill_nap(l->drill, LOOK_US))
            return letter_unreached(l, "%s did not pause", pod->name);
    letter_step(l, "%s is paused (SIGSTOP)", pod->name);
    return true;
}

void pod_continue(struct letter *l, struct drill_pod *pod)
{
    if (!pod_ended(pod))
        kill(pod->process.pid, SIGCONT);
    letter_step(l, "%s resumes (SIGCONT)", pod->name);
}

void pod_kill(struct letter *l, struct drill_pod *pod)
{
    if (!pod_ended(pod)) {
        kill(pod->process.pid, SIGKILL);
        while (!pod_ended(pod))
            usleep(1000);
    }
    if (l != NULL)
        letter_step(l, "%s was killed (SIGKILL)", pod->name);
}

bool pod_end(struct letter *l, struct drill_pod *pod)
{
    char how[64];
    process_stop(&pod->process, SIGTERM, END_S * CLOCK_SECOND);
    letter_step(l, "%s ended (SIGTERM): %s", pod->name,
                process_how(&pod->process, how, sizeof how));
    return WIFEXITED(pod->process.status) && WEXITSTATUS(pod->process.status) == 0;
}

void pods_end_all(struct drill *d)
{
    int64_t deadline = clock_deadline_us(END_ALL_US);
    for (size_t i = 0; i < d->n_pods; i++)
        if (!pod_ended(&d->pods[i])) {
            kill(d->pods[i].process.pid, SIGTERM);
            kill(d->pods[i].process.pid, SIGCONT);
        }
    for (size_t i = 0; i < d->n_pods; i++) {
        while (!pod_ended(&d->pods[i]) && clock_mono_us() < deadline)
            usleep(LOOK_US);
        pod_kill(NULL, &d->pods[i]);
    }
    d->n_pods = 0;
}

int64_t pod_metric(const struct drill_pod *pod, const char *series)
{
    struct text page CLEANUP(text_free) = TEXT_EMPTY;
    double sum = 0;
    if (pod->admin_port == 0 || !http_get_local(pod->admin_port, "/metrics", 2000, &page))
        return -1;
    for (const char *line = text_span(&page).p; line != NULL && *line != '\0';) {
        const char *end = strchr(line, '\n'), *value = end;
        while (value != NULL && value > line && value[-1] != ' ')
            value--;
        if (strncmp(line, series, strlen(series)) == 0 && value != NULL && value > line)
            sum += strtod(value, NULL);
        line = end != NULL ? end + 1 : NULL;
    }
    return (int64_t)sum;
}
