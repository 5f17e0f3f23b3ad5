/* Durable handlers in C11 or C++17, over yyjson 0.8 or later. See docs/guides/c.md.
 *
 * A handler runs from the top at each invocation, on any thread of any pod. It names its actions,
 * and each is open, done or failed. When it returns, the open ones start in parallel, and it is
 * invoked again once one has ended. It must take the same path each time, so put clocks, random
 * numbers and I/O in hf_step(), and branch only on an action that is done or has failed.
 *
 * Names   1 to 59 characters of A-Z a-z 0-9 _ : -, unique in the task. A deploy must keep them.
 * Values  An action that is given a NULL value does not start, so it may be given that of another
 *         which is still open. If nothing else is open or has failed, NULL is a mistake.
 * Memory  Arguments are copied. Everything returned belongs to the invocation and its thread.
 * Errors  A mistake, a C++ exception or a failed allocation fails the attempt as handler_error, and
 *         commits nothing. After that, or after an ending, actions stay open. None is ever NULL.
 * Private Anything named hfi_ or HFI_. The public functions are those named hf_. */
#ifndef HOLDFAST_FLOW_H
#define HOLDFAST_FLOW_H

#include "plugin.h"
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <yyjson.h>
#ifdef __cpp_exceptions
#include <exception>
// clang-format off
#define HFI_CALL(handler, f) try { handler(f); } \
    catch (const std::exception &e) { hfi_error(f, "exception", e.what()); } \
    catch (...) { hfi_error(f, "exception", "of an unknown type"); }
// clang-format on
#else
#define HFI_CALL(handler, f) handler(f)
#endif
#if !defined __cplusplus && _POSIX_C_SOURCE < 200809L /* hidden by -std=c11 */
FILE *fdopen(int, const char *);
ssize_t getline(char **, size_t *, FILE *);
#endif

#define HF_FOREVER INT64_MAX /* as a timeout: none */
#define HF_BACKOFF (-1)      /* as a delay: the handler's exponential back-off */

struct hf_action {
    yyjson_val *value;  /* NULL unless the action is done */
    const char *signal; /* the name of the signal that hf_signal() has received, otherwise "" */
    const char *name;   /* the members after this one are private */
    yyjson_val *failure, *operation, *saved;
    yyjson_mut_val *intent;
    struct hf_action *older, *chain, *member; /* among all, in a bucket, of hf_children() */
    const char *added;                        /* in the entry "/TOOL": a new action of that tool */
    bool used, handled;
};

struct hf {
    yyjson_val *input, *context; /* the task's input, and the whole context with its labels */
    yyjson_mut_doc *doc;         /* for building values with yyjson; see hf_value() */
    void *state;                 /* as passed to hf_invoke(); the members after it are private */
    struct holdfast_step *step;  /* NULL in an exec program */
    void **blocks;
    yyjson_alc memory;
    struct hf_action *buckets[2048], *newest, idle;
    yyjson_mut_val *intents, *waits, *signals, *consume, *publish;
    yyjson_val *ending, *output, *progress;
    bool *taken, closed, changed, again, in_step, stopped;
    int64_t until;
    const char *missing;
    char error[240];
};

#define HFI static inline __attribute__((unused))
#define HFI_PRINTF(at, first) __attribute__((format(printf, at, first))) HFI
#define HFI_NEW(f, type, n) ((type *)hfi_allocate(f, (n) * sizeof(type)))
#define HFI_WORD "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_:-"
#define HFI_YEAR_MS INT64_C(31622400000)

HFI void hfi_error(struct hf *f, const char *subject, const char *problem)
{
    if (f->error[0] == '\0')
        (void)snprintf(f->error, sizeof f->error, "%.80s: %.150s", subject, problem);
    f->closed = true;
}

/* Zeroed memory, after two words that link the blocks and keep the alignment. */
HFI void *hfi_allocate(void *flow, size_t size)
{
    struct hf *f = (struct hf *)flow;
    void **block = (void **)calloc(size / sizeof *block + 3, sizeof *block);
    if (block == NULL)
        return hfi_error(f, "calloc", "out of memory"), (void *)NULL;
    *block = (void *)f->blocks, f->blocks = block;
    return (void *)(block + 2);
}

HFI void *hfi_grow(void *flow, void *old, size_t old_size, size_t size)
{
    void *block = hfi_allocate(flow, size);
    return block && old ? memcpy(block, old, old_size < size ? old_size : size) : block;
}

HFI void hfi_keep(void *flow __attribute__((unused)), void *block __attribute__((unused)))
{
}

HFI const char *hfi_text(yyjson_val *object, const char *key)
{
    const char *text = yyjson_get_str(yyjson_obj_get(object, key));
    return text != NULL ? text : "";
}

/* The value at a JSON pointer such as "/order/cents", or NULL. */
#define hf_get(value, pointer) yyjson_ptr_get(value, pointer)

/* Like sprintf, for names and texts. Never NULL. */
HFI_PRINTF(2, 3) const char *hf_format(struct hf *f, const char *format, ...)
{
    va_list args, again;
    va_start(args, format);
    va_copy(again, args);
    int n = vsnprintf(NULL, 0, format, args);
    char *text = n >= 0 ? HFI_NEW(f, char, (size_t)n + 1) : NULL;
    if (text == NULL || vsnprintf(text, (size_t)n + 1, format, again) != n)
        hfi_error(f, format, "cannot be formatted");
    va_end(again);
    va_end(args);
    return text != NULL ? text : "";
}

/* A copy of a value that was built with yyjson, for example in f->doc. */
#define hf_value(f, value) yyjson_doc_get_root(yyjson_mut_val_imut_copy(value, &(f)->memory))

HFI yyjson_val *hfi_parse(struct hf *f, const char *text)
{
    return yyjson_doc_get_root(
        yyjson_read_opts((char *)text, strlen(text), YYJSON_READ_BIGNUM_AS_RAW, &f->memory, NULL));
}

/* Builds a value from JSON in which ' stands for ", as in "{'to': %s, 'cents': %d, 'order': %p}".
 * %s is quoted and escaped, %p is a yyjson_val * (which -Wpedantic wants cast to void *), and
 * numbers are %d, %ld, %lld, %zu or %g. NULL if an argument is NULL. */
HFI_PRINTF(2, 3) yyjson_val *hf_json(struct hf *f, const char *format, ...)
{
    char *rest = (char *)hf_format(f, "%s", format);
    bool quoted = false, valid = true;
    for (char *c = rest; *c != '\0'; c++) {
        *c = (char)(*c == '\'' ? '"' : *c);
        quoted ^= *c == '"' && (c == rest || c[-1] != '\\');
        valid &= !quoted || *c != '%';
    }
    const char *text = "";
    yyjson_mut_val *v = f->intents; /* any value: no argument has been NULL */
    va_list args;
    va_start(args, format);
    for (char *at; valid && v != NULL && (at = strchr(rest, '%')) != NULL;) {
        int n = (int)strspn(at + 1, "lz") + 2;
        const char *kind = hf_format(f, "%.*s", n, at);
        v = !strcmp(kind, "%s")     ? yyjson_mut_str(f->doc, va_arg(args, const char *))
            : !strcmp(kind, "%p")   ? yyjson_val_mut_copy(f->doc, va_arg(args, yyjson_val *))
            : !strcmp(kind, "%d")   ? yyjson_mut_sint(f->doc, va_arg(args, int))
            : !strcmp(kind, "%zu")  ? yyjson_mut_uint(f->doc, va_arg(args, size_t))
            : !strcmp(kind, "%ld")  ? yyjson_mut_sint(f->doc, va_arg(args, long))
            : !strcmp(kind, "%g")   ? yyjson_mut_real(f->doc, va_arg(args, double))
            : !strcmp(kind, "%lld") ? yyjson_mut_sint(f->doc, va_arg(args, long long))
                                    : (valid = false, v);
        const char *json = yyjson_mut_val_write_opts(v, 0, &f->memory, NULL, NULL);
        text = hf_format(f, "%s%.*s%s", text, (int)(at - rest), rest, json ? json : "invalid");
        rest = at + strlen(kind);
    }
    va_end(args);
    yyjson_val *value = valid && v ? hfi_parse(f, hf_format(f, "%s%s", text, rest)) : NULL;
    if (value == NULL && v != NULL)
        hfi_error(f, format, "not JSON; use no % in quotes, only UTF-8, and finite numbers");
    return value;
}

/* Finds or adds the entry for a name, the ID of an earlier run's operation, or "/TOOL". */
HFI struct hf_action *hfi_entry(struct hf *f, const char *name)
{
    uint32_t hash = 2166136261U;
    for (const char *c = name; *c != '\0'; c++)
        hash = (hash ^ (unsigned char)*c) * 16777619U;
    struct hf_action **slot = &f->buckets[hash % (sizeof f->buckets / sizeof *f->buckets)];
    while (*slot != NULL && strcmp((*slot)->name, name) != 0)
        slot = &(*slot)->chain;
    if (*slot == NULL && (*slot = HFI_NEW(f, struct hf_action, 1)) != NULL) {
        (*slot)->name = hf_format(f, "%s", name), (*slot)->signal = "";
        (*slot)->older = f->newest, f->newest = *slot;
    }
    return *slot != NULL ? *slot : &f->idle;
}

/* NULL if the action may not start, for example because its values are not `given`. */
HFI struct hf_action *hfi_begin(struct hf *f, const char *name, bool given)
{
    if (!f->closed && (!name || !*name || name[strspn(name, HFI_WORD)] || strlen(name) > 59))
        hfi_error(f, name ? name : "NULL", "a name is 1 to 59 characters of A-Z a-z 0-9 _ : -");
    struct hf_action *a = f->closed ? NULL : hfi_entry(f, name);
    if (a == NULL)
        return NULL;
    if (a->used || f->in_step)
        hfi_error(f, name, a->used ? "two actions have this name" : "a step may not start actions");
    a->used = true, f->missing = given || f->missing != NULL ? f->missing : a->name;
    return given && !f->closed ? a : NULL;
}

HFI void hfi_set_failure(struct hf *f, struct hf_action *a, const char *reason, yyjson_val *cause)
{
    const char *why = hfi_text(cause, *hfi_text(cause, "detail") ? "detail" : "reason");
    const char *detail = hf_format(f, "\"%s\": %s", a->name, *why ? why : reason);
    a->failure = hf_json(f, "{'reason': %s, 'detail': %s, 'step': %s, 'cause': %p}", reason, detail,
                         a->name, (void *)cause);
}

/* Reads the outcome of a call or child, or adds its intent, or waits for it. */
HFI struct hf_action *hfi_operate(struct hf *f, const char *name, const char *tool,
                                  yyjson_val *intent)
{
    struct hf_action *a = hfi_begin(f, name, intent != NULL);
    if (a == NULL)
        return &f->idle;
    const char *failed = hfi_text(a->saved, "failed"); /* in an earlier run, which went on */
    yyjson_val *op = a->operation || !*failed ? a->operation : hfi_entry(f, failed)->operation;
    const char *status = hfi_text(op, "status");
    if (op == NULL)
        hfi_entry(f, hf_format(f, "/%s", tool))->added = a->name;
    if (op != NULL && strcmp(hfi_text(op, "tool_name"), tool) != 0)
        hfi_error(f, name, "the run has used this name for another tool");
    else if (!strcmp(status, "failed_final") || !strcmp(status, "cancelled"))
        hfi_set_failure(f, a, !strcmp(tool, "holdfast.task") ? "child_failed" : "call_failed",
                        yyjson_obj_get(op, "result"));
    else if (a->operation == NULL && yyjson_mut_arr_size(f->intents) < 1000)
        yyjson_mut_arr_append(f->intents, a->intent = yyjson_val_mut_copy(f->doc, intent));
    else if (a->operation == NULL)
        f->again = true;
    else if (!strcmp(status, "succeeded"))
        a->value = yyjson_obj_get(op, "result");
    else if (yyjson_mut_arr_size(f->waits) < 1000)
        yyjson_mut_arr_add_str(f->doc, f->waits, hfi_text(op, "operation_id"));
    return a;
}

/* Calls a tool once; its result is the value. Unless `undo` is NULL, a rollback sends the same
 * request to that tool, and a failure or cancellation of the run starts one. */
HFI struct hf_action *hf_call(struct hf *f, const char *name, const char *tool, yyjson_val *request,
                              const char *undo)
{
    void *body = request;
    void *reverse = undo ? hf_json(f, "{'tool': %s, 'request': %p}", undo, body) : NULL;
    yyjson_val *intent = hf_json(f, "{'id': %s, 'tool': %s, 'request': %p, 'undo': %p}", name, tool,
                                 body, reverse ? reverse : hf_json(f, "null"));
    return hfi_operate(f, name, tool, intent);
}

/* Starts a child task with an object as its input; its output is the value. */
HFI struct hf_action *hf_child(struct hf *f, const char *name, const char *handler,
                               yyjson_val *input)
{
    return hfi_operate(
        f, name, "holdfast.task",
        hf_json(f, "{'id': %s, 'handler': %s, 'input': %p}", name, handler, (void *)input));
}

/* Starts the children NAME:0, NAME:1, ... for an array of inputs, and ends when all have. The value
 * is the array of their outputs, or the failure is that of the first in the array that failed. */
HFI struct hf_action *hf_children(struct hf *f, const char *name, const char *handler,
                                  yyjson_val *inputs)
{
    struct hf_action *all = hfi_begin(f, name, handler && yyjson_is_arr(inputs)), *a = all;
    if (all == NULL)
        return &f->idle;
    yyjson_mut_val *outputs = yyjson_mut_arr(f->doc), *waits = f->waits, *open;
    yyjson_val *input, *failure = NULL;
    size_t ended = 0;
    f->waits = open = yyjson_mut_arr(f->doc);
    for (yyjson_arr_iter it = yyjson_arr_iter_with(inputs); (input = yyjson_arr_iter_next(&it));) {
        a = a->member = hf_child(f, hf_format(f, "%s:%zu", name, it.idx - 1), handler, input);
        if (f->closed)
            return &f->idle;
        a->handled = true;
        ended += a->value || a->failure, failure = failure ? failure : a->failure;
        yyjson_mut_arr_append(outputs, yyjson_val_mut_copy(f->doc, a->value));
    }
    f->waits = waits; /* waiting for only the last open child spares most invocations */
    if (yyjson_mut_arr_size(waits) < 1000)
        yyjson_mut_arr_append(waits, yyjson_mut_arr_remove_last(open));
    if (ended == yyjson_arr_size(inputs))
        all->failure = failure, all->value = failure ? NULL : hf_value(f, outputs);
    return all;
}

/* Sets further fields of the intents of these three, such as {"priority": 5}. Returns `action`. */
HFI struct hf_action *hf_with(struct hf *f, struct hf_action *action, yyjson_val *fields)
{
    for (struct hf_action *a = action; a != NULL; a = a->member) {
        if (a->intent != NULL && !yyjson_is_obj(fields))
            hfi_error(f, a->name, "hf_with() needs an object");
        yyjson_obj_iter it = yyjson_obj_iter_with(a->intent != NULL ? fields : NULL);
        for (yyjson_val *key; (key = yyjson_obj_iter_next(&it)) != NULL;)
            yyjson_mut_obj_put(a->intent, yyjson_val_mut_copy(f->doc, key),
                               yyjson_val_mut_copy(f->doc, yyjson_obj_iter_get_val(key)));
    }
    return action;
}

/* Unix milliseconds of a time such as 2027-01-04T09:00:00.123456+01:00. */
HFI int64_t hfi_time(yyjson_val *object, const char *key)
{
    const char *c = hfi_text(object, key);
    int64_t part[6] = {0}, ms = 0, scale = 100;
    for (int i = 0; i < 6 && *c != '\0'; i++)
        for (c += i > 0; *c >= '0' && *c <= '9'; c++)
            part[i] = part[i] * 10 + (*c - '0');
    for (c += *c == '.'; *c >= '0' && *c <= '9'; c++, scale /= 10)
        ms += (*c - '0') * scale;
    if (strlen(c) >= 6)
        part[4] -= (*c == '-' ? -1 : 1) * (strtol(c + 1, NULL, 10) * 60 + strtol(c + 4, NULL, 10));
    int64_t y = part[0] - (part[1] < 3), month = (part[1] + 9) % 12; /* counted from March */
    int64_t days = y * 365 + y / 4 - y / 100 + y / 400 + (month * 306 + 5) / 10 + part[2] - 719469;
    return (((days * 24 + part[3]) * 60 + part[4]) * 60 + part[5]) * 1000 + ms;
}

/* The end of a wait, which is stored when it begins. With another `run`, it begins anew. */
HFI int64_t hfi_deadline(struct hf *f, struct hf_action *a, int64_t ms, const char *run)
{
    if (ms < 0 || (ms > 100 * HFI_YEAR_MS && (ms != HF_FOREVER || !*run)))
        return hfi_error(f, a->name, "the time must be from 0 ms to 100 years"), HF_FOREVER;
    if (ms != HF_FOREVER &&
        (!hf_get(a->saved, "/until") || strcmp(hfi_text(a->saved, "run"), run) != 0)) {
        long long until = hfi_time(f->context, "now") + ms;
        a->saved = hf_json(f, "{'until': %lld, 'run': %s}", until, run), f->changed = true;
    }
    return ms != HF_FOREVER ? yyjson_get_sint(hf_get(a->saved, "/until")) : ms;
}

HFI void hfi_complete(struct hf *f, struct hf_action *a, void *value, const char *signal)
{
    a->saved = hf_json(f, "{'value': %p, 'signal': %s}", value, signal), f->changed = true;
    a->value = hf_get(a->saved, "/value"), a->signal = signal;
}

/* Receives the oldest signal with one of the space-separated names; its payload is the value. Fails
 * if none has arrived `ms` after the action began. A run waits for at most 100 names. */
HFI struct hf_action *hf_signal(struct hf *f, const char *name, const char *signals, int64_t ms)
{
    struct hf_action *a = hfi_begin(f, name, signals != NULL);
    if (a != NULL && (!signals[strspn(signals, " ")] || signals[strspn(signals, HFI_WORD ". ")]))
        return hfi_error(f, name, "a signal's name consists of A-Z a-z 0-9 _ . : -"), &f->idle;
    if (a == NULL || (a->value = hf_get(a->saved, "/value")) != NULL)
        return a != NULL ? (a->signal = hfi_text(a->saved, "signal"), a) : &f->idle;
    bool late = hf_get(a->saved, "/failed") != NULL;
    int64_t until = late ? 0 : hfi_deadline(f, a, ms, hfi_text(f->context, "run_id"));
    const char *names = hf_format(f, " %s ", signals);
    yyjson_arr_iter it = yyjson_arr_iter_with(hf_get(f->context, "/signals"));
    for (yyjson_val *s; !late && (s = yyjson_arr_iter_next(&it)) != NULL;) {
        char word[80];
        (void)snprintf(word, sizeof word, " %.70s ", hfi_text(s, "name"));
        if (f->taken[it.idx] || !strstr(names, word) || (late = hfi_time(s, "at") > until))
            continue;
        f->taken[it.idx] = yyjson_mut_arr_add_str(f->doc, f->consume, hfi_text(s, "signal_id"));
        return hfi_complete(f, a, hf_get(s, "/payload"), hfi_text(s, "name")), a;
    }
    if (late || hfi_time(f->context, "as_of") >= until)
        return hfi_set_failure(f, a, "signal_timeout", hf_json(f, "{'reason': 'timeout'}")), a;
    for (size_t n; (n = strcspn(names += strspn(names, " "), " ")) > 0; names += n)
        yyjson_mut_arr_add_strn(f->doc, f->signals, names, n);
    f->until = until < f->until ? until : f->until;
    return a;
}

/* Waits without occupying a slot. The value of this and of hf_publish() is JSON null. */
HFI struct hf_action *hf_sleep(struct hf *f, const char *name, int64_t ms)
{
    struct hf_action *a = hfi_begin(f, name, true);
    if (a == NULL || (a->value = hf_get(a->saved, "/value")) != NULL)
        return a != NULL ? a : &f->idle;
    int64_t until = hfi_deadline(f, a, ms, "");
    if (hfi_time(f->context, "as_of") >= until)
        hfi_complete(f, a, hf_json(f, "null"), "");
    f->until = a->value == NULL && until < f->until ? until : f->until;
    return a;
}

/* Publishes JSON once, to a topic of publish.topics. `key` may be NULL. */
HFI struct hf_action *hf_publish(struct hf *f, const char *name, const char *topic, const char *key,
                                 yyjson_val *value)
{
    void *null = hf_json(f, "null"), *text = key != NULL ? hf_json(f, "%s", key) : null;
    yyjson_val *m = hf_json(f, "{'topic': %s, 'key': %p, 'value': %p}", topic, text, (void *)value);
    struct hf_action *a = hfi_begin(f, name, m != NULL);
    if (a == NULL || (a->value = hf_get(a->saved, "/value")) != NULL)
        return a != NULL ? a : &f->idle;
    if (yyjson_mut_arr_size(f->publish) == 100)
        f->again = true;
    else if (yyjson_mut_arr_append(f->publish, yyjson_val_mut_copy(f->doc, m)))
        hfi_complete(f, a, null, "");
    return a;
}

/* Calls work(f, argument) and saves its result, which is the value from the next invocation on.
 * After a crash, it is called again. It may not start actions, and returns NULL only after
 * hf_fail(), hf_retry() or hf_should_stop(). Results and signals share a checkpoint of 2 MiB. */
HFI struct hf_action *hf_step(struct hf *f, const char *name,
                              yyjson_val *(*work)(struct hf *f, void *argument), void *argument)
{
    struct hf_action *a = hfi_begin(f, name, work != NULL);
    if (a == NULL || (a->value = hf_get(a->saved, "/value")) != NULL)
        return a != NULL ? a : &f->idle;
    f->again = true;
    if (yyjson_mut_arr_size(f->intents) > 0) /* they start first, to run beside the step */
        return a;
    f->in_step = true;
    yyjson_val *result = work(f, argument);
    if (result == NULL && f->ending == NULL && !f->stopped)
        hfi_error(f, name, "the step returned NULL");
    f->stopped &= result == NULL;
    hfi_complete(f, a, result, "");
    f->closed = true; /* no later failure may discard the result */
    return &f->idle;
}

/* Whether the action is done. If it has failed, so does the run. */
HFI bool hf_need(struct hf *f, struct hf_action *action)
{
    if (action->failure != NULL && !f->closed)
        f->ending = hf_json(f, "{'failure': %p}", (void *)action->failure), f->closed = true;
    return action->value != NULL;
}

/* The action's failure {reason, detail, step, cause}, or NULL. This handles it, and a resumed run
 * meets it again. A failure that is not handled fails the run once no action is open. */
HFI yyjson_val *hf_failed(struct hf *f, struct hf_action *action)
{
    for (struct hf_action *a = action; a != NULL && action->failure != NULL; a = a->member) {
        const char *id = hfi_text(a->operation, "operation_id");
        if (a->failure != NULL && hf_get(a->saved, "/failed") == NULL)
            a->saved = hf_json(f, "{'failed': %s}", id), f->changed = true;
        a->handled = true;
    }
    return action->failure;
}

/* Ends the run once no action is open. */
HFI void hf_succeed(struct hf *f, yyjson_val *output)
{
    if (!f->closed)
        f->output = output, f->missing = output || f->missing ? f->missing : "hf_succeed()";
    f->closed = true;
}

/* Fails the run now. Calls and children that are new in this invocation do not start. */
HFI void hf_fail(struct hf *f, const char *reason, const char *detail)
{
    if (!f->closed)
        f->ending = hf_json(f, "{'failure': {'reason': %s, 'detail': %s}}",
                            reason ? reason : "handler_failed", detail ? detail : "");
    f->closed = true;
}

/* Fails only this attempt, and commits nothing. The next starts after `ms`, or HF_BACKOFF. */
HFI void hf_retry(struct hf *f, const char *detail, int64_t ms)
{
    void *delay = ms < 0 ? hf_json(f, "null") : hf_json(f, "%lld", (long long)ms);
    void *why = hf_json(f, "{'reason': 'retry', 'detail': %s}", detail ? detail : "");
    if (!f->closed)
        f->ending = hf_json(f, "{'failure': %p, 'retry': true, 'retry_after_ms': %p}", why, delay);
    f->closed = true;
}

/* For long steps: true after a timeout, cancellation, shutdown or loss of the lease. */
HFI bool hf_should_stop(struct hf *f)
{
    struct pollfd input = {0, POLLIN, 0}; /* during an invocation, only a stop arrives unasked */
    return f->stopped |= f->step != NULL ? f->step->should_stop(f->step) : poll(&input, 1, 0) > 0;
}

/* Sets what `holdfast state` shows once this invocation has been committed. */
HFI void hf_progress(struct hf *f, yyjson_val *value)
{
    f->progress = value != NULL && !f->closed ? value : f->progress;
}

HFI const char *hfi_decide(struct hf *f)
{
    size_t open = yyjson_mut_arr_size(f->intents) + yyjson_mut_arr_size(f->waits);
    bool goes_on = f->again || open + yyjson_mut_arr_size(f->signals) > 0 || f->until != HF_FOREVER;
    yyjson_mut_val *saved = yyjson_mut_obj(f->doc);
    yyjson_val *failure = NULL, *kind = f->ending;
    for (struct hf_action *a = f->newest; a != NULL; a = a->older) {
        failure = a->failure != NULL && !a->handled ? a->failure : failure;
        yyjson_mut_obj_add_val(f->doc, saved, a->name, yyjson_val_mut_copy(f->doc, a->saved));
        /* A call or child that was not reached may have been renamed, so its tool gets no new one.
         * The names of undos have a dot, and those of earlier runs' operations a slash. */
        if (kind != NULL || a->used || a->operation == NULL || strpbrk(a->name, "./") != NULL)
            continue;
        const char *tool = hfi_text(a->operation, "tool_name");
        const char *added = hfi_entry(f, hf_format(f, "/%s", tool))->added;
        if (added != NULL)
            hfi_error(f, added, hf_format(f, "may repeat %s; restore that action", a->name));
    }
    if (kind == NULL && !goes_on && failure != NULL)
        kind = hf_json(f, "{'failure': %p}", (void *)failure);
    else if (kind == NULL && !goes_on && (f->missing != NULL || f->output == NULL))
        hfi_error(f, f->missing ? f->missing : "the handler",
                  f->missing ? "a value is NULL or of the wrong type" : "no ending or open action");
    const char *word = !goes_on ? "succeed" : f->again && !open ? "continue" : "plan";
    yyjson_mut_val *d = kind ? yyjson_val_mut_copy(f->doc, kind) : yyjson_mut_obj(f->doc);
    yyjson_mut_obj_add_str(f->doc, d, "decision", kind != NULL ? "fail" : word);
    yyjson_mut_obj_add_val(f->doc, d, "consume", f->consume); /* ignored if there is a retry */
    yyjson_mut_obj_add_val(f->doc, d, "publish", hf_get(kind, "/retry") ? NULL : f->publish);
    yyjson_val *shown = hf_get(f->context, "/checkpoint/$state");
    if (kind == NULL && (f->changed || (f->progress && !yyjson_equals(f->progress, shown)))) {
        yyjson_mut_val *checkpoint = yyjson_mut_obj_add_obj(f->doc, d, "checkpoint");
        yyjson_mut_val *state = yyjson_val_mut_copy(f->doc, f->progress ? f->progress : shown);
        yyjson_mut_obj_add_val(f->doc, checkpoint, "$flow", saved);
        yyjson_mut_obj_add_val(f->doc, checkpoint, "$state", state);
    }
    int64_t ms = f->until - hfi_time(f->context, "now");
    ms = ms < 0 ? 0 : ms < HFI_YEAR_MS ? ms : HFI_YEAR_MS;
    if (kind == NULL && !goes_on)
        yyjson_mut_obj_add_val(f->doc, d, "output", yyjson_val_mut_copy(f->doc, f->output));
    if (kind == NULL && strcmp(word, "plan") == 0) {
        yyjson_mut_obj_add_val(f->doc, d, "intents", f->intents);
        yyjson_mut_obj_add_str(f->doc, d, "wait", f->again ? "none" : "any");
        yyjson_mut_obj_add_val(f->doc, d, "operations", f->again ? NULL : f->waits);
        yyjson_mut_obj_add_val(f->doc, d, "signals", f->again ? NULL : f->signals);
        if (!f->again && f->until != HF_FOREVER)
            yyjson_mut_obj_add_int(f->doc, d, "ms", ms);
    }
    return yyjson_mut_val_write_opts(d, 0, &f->memory, NULL, NULL);
}

HFI void hfi_load(struct hf *f, yyjson_val *context)
{
    f->context = context, f->input = hf_get(context, "/input"), f->until = HF_FOREVER;
    f->doc = yyjson_mut_doc_new(&f->memory), f->idle.name = f->idle.signal = "";
    yyjson_mut_val **lists[] = {&f->intents, &f->waits, &f->signals, &f->consume, &f->publish};
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++)
        *lists[i] = yyjson_mut_arr(f->doc);
    f->taken = HFI_NEW(f, bool, yyjson_arr_size(hf_get(context, "/signals")) + 1);
    yyjson_obj_iter saved = yyjson_obj_iter_with(hf_get(context, "/checkpoint/$flow"));
    for (yyjson_val *key; (key = yyjson_obj_iter_next(&saved)) != NULL;)
        hfi_entry(f, yyjson_get_str(key))->saved = yyjson_obj_iter_get_val(key);
    yyjson_arr_iter earlier = yyjson_arr_iter_with(hf_get(context, "/earlier"));
    for (yyjson_val *run = context, *op; run != NULL; run = yyjson_arr_iter_next(&earlier))
        for (yyjson_arr_iter it = yyjson_arr_iter_with(hf_get(run, "/operations"));
             (op = yyjson_arr_iter_next(&it)) != NULL;)
            hfi_entry(f, hfi_text(op, run == context ? "step_id" : "operation_id"))->operation = op;
}

/* Reads a plugin's context, or else a line. False if there is no decision, after a stop. */
HFI bool hfi_run(void (*handler)(struct hf *), void *state, struct holdfast_step *step,
                 const char *line, FILE *out)
{
    struct hf flow, *f = (struct hf *)memset(&flow, 0, sizeof flow);
    const yyjson_alc memory = {hfi_allocate, hfi_grow, hfi_keep, f};
    f->memory = memory, f->state = state, f->step = step;
    hfi_load(f, step ? hfi_parse(f, step->get(step, "")) : hf_get(hfi_parse(f, line), "/context"));
    if (!f->closed)
        HFI_CALL(handler, f);
    const char *decision = f->error[0] != '\0' ? NULL : hfi_decide(f);
    char failure[sizeof f->error + 120];
    for (char *c = f->error; *c != '\0'; c++)
        *c = (char)(*c < ' ' || *c > '~' || *c == '"' || *c == '\\' ? '?' : *c);
    (void)snprintf(failure, sizeof failure,
                   "{\"decision\":\"fail\",\"retry\":true,\"failure\":{\"reason\":"
                   "\"handler_error\",\"detail\":\"%s\"}}",
                   f->error);
    decision = decision == NULL || f->error[0] != '\0' ? failure : decision;
    if (!f->stopped)
        step != NULL ? step->decide(step, decision) : (void)fprintf(out, "%s\n", decision);
    for (void **block; (block = f->blocks) != NULL; free((void *)block))
        f->blocks = (void **)*block;
    return !f->stopped;
}

/* One invocation, for a plugin that defines holdfast_plugin itself, for example with an open(). */
#define hf_invoke(step, handler, state) ((void)hfi_run(handler, state, step, NULL, NULL))

/* Serves a pod as an exec program, and returns its exit status. Standard output goes to the log. */
HFI int hf_serve(void (*handler)(struct hf *), void *state)
{
    FILE *out = fdopen(dup(1), "w");
    char *line = NULL;
    size_t size = 0;
    bool serves = out != NULL && dup2(2, 1) == 1;
    while (serves && getline(&line, &size, stdin) > 0)
        serves = strncmp(line, "{\"context\"", 10) != 0 ||
                 (hfi_run(handler, state, NULL, line, out) && fflush(out) == 0);
    free(line);
    return out == NULL || fclose(out) != 0;
}

// clang-format off
/* `HF_HANDLER(handler);` makes the file a plugin if it is linked with -shared, else a program. */
#define HF_HANDLER(handler) \
    int main(void) { return hf_serve(handler, NULL); } \
    static void hfi_step(void *state, struct holdfast_step *s) { hf_invoke(s, handler, state); } \
    const struct holdfast_plugin holdfast_plugin = {HOLDFAST_PLUGIN_ABI, NULL, hfi_step, NULL}
#endif
