/* The declarations of all files, and the `hello` that reports them to the pod. Each macro defines a
 * constructor, which adds its entry to a registry that the files of one library share. */
#include "../worker.h"

#ifndef HOLDFAST_WORKER_DECLARATIONS_H
#define HOLDFAST_WORKER_DECLARATIONS_H

#define HFI_DEFAULT_THREADS 100
#define HFI_MAX_THREADS 1000
#define HFI_UNSET INT64_MIN

/* An option that is not set is NULL or HFI_UNSET, so the pod applies its own default. */
#define HFI_TYPE_TEXT const char *
#define HFI_TYPE_INT int64_t
#define HFI_TYPE_BOOL int64_t

#define HFI_OPTION(type, member, name) HFI_TYPE_##type member;
struct hfi_tool_options {
    const char *name;
    void (*lookup)(struct hf_op *op);
#include "tool.tbl.h"
};

struct hfi_handler_options {
    const char *name;
#include "handler.tbl.h"
};
#undef HFI_OPTION

struct hfi_tool {
    struct hfi_tool *next;
    void (*function)(struct hf_op *op);
    struct hfi_tool_options options;
};

struct hfi_handler {
    struct hfi_handler *next;
    void (*function)(struct hf *f);
    struct hfi_handler_options options;
};

struct hfi_registry {
    struct hfi_tool *tools;
    struct hfi_handler *handlers;
    struct hf_worker_options worker;
    int worker_count; /* uses of HF_WORKER() */
};

extern __attribute__((weak, visibility("hidden"))) struct hfi_registry hfi_declared;
struct hfi_registry hfi_declared; // NOLINT(misc-definitions-in-headers): it is weak

/* ---- The macros ---- */

#define HFI_UNSET_TEXT NULL
#define HFI_UNSET_INT HFI_UNSET
#define HFI_UNSET_BOOL HFI_UNSET

#define HFI_OPTION(type, member, name) entry->options.member = HFI_UNSET_##type;
HFI_PRIVATE void hfi_add_tool(struct hfi_tool *entry, const char *name,
                              void (*function)(struct hf_op *op))
{
#include "tool.tbl.h"
    entry->options.name = name;
    entry->function = function;
    entry->next = hfi_declared.tools;
    hfi_declared.tools = entry;
}

HFI_PRIVATE void hfi_add_handler(struct hfi_handler *entry, const char *name,
                                 void (*function)(struct hf *f))
{
#include "handler.tbl.h"
    entry->options.name = name;
    entry->function = function;
    entry->next = hfi_declared.handlers;
    hfi_declared.handlers = entry;
}
#undef HFI_OPTION

/* Each `.name = value` becomes an assignment, because C++ would demand an order of designated
 * initializers, and neither language could tell an unset option from 0. Empty arguments fill the
 * list. */
// clang-format off
// NOLINTBEGIN(bugprone-macro-parentheses)
#define HFI_NO_OPTIONS ,,,,,,,,,,,,,,,,,,,,,,,,,
#define HFI_SET_OPTIONS(to, o1, o2, o3, o4, o5, o6, o7, o8, o9, o10, o11, o12, o13, o14, o15,      \
                        o16, o17, o18, o19, o20, o21, o22, o23, o24, excess, ...)                  \
    static_assert(sizeof #excess == 1, "a declaration takes at most 24 options");                  \
    (void)((to)o1), (void)((to)o2), (void)((to)o3), (void)((to)o4);                                \
    (void)((to)o5), (void)((to)o6), (void)((to)o7), (void)((to)o8);                                \
    (void)((to)o9), (void)((to)o10), (void)((to)o11), (void)((to)o12);                             \
    (void)((to)o13), (void)((to)o14), (void)((to)o15), (void)((to)o16);                            \
    (void)((to)o17), (void)((to)o18), (void)((to)o19), (void)((to)o20);                            \
    (void)((to)o21), (void)((to)o22), (void)((to)o23), (void)((to)o24)
// NOLINTEND(bugprone-macro-parentheses)
// clang-format on

#define HFI_APPLY(macro, ...) macro(__LINE__, __VA_ARGS__)
#define HFI_JOIN(left, right) left##right

/* The last line of each takes the semicolon. */
#define HFI_DECLARE_TOOL(line, function, ...)                                                      \
    __attribute__((constructor)) static void HFI_JOIN(hfi_tool_##function##_, line)(void)          \
    {                                                                                              \
        static struct hfi_tool hfi_entry;                                                          \
        hfi_add_tool(&hfi_entry, #function, function);                                             \
        HFI_SET_OPTIONS(hfi_entry.options, __VA_ARGS__);                                           \
    }                                                                                              \
    struct hfi_tool

#define HFI_DECLARE_HANDLER(line, function, ...)                                                   \
    __attribute__((constructor)) static void HFI_JOIN(hfi_handler_##function##_, line)(void)       \
    {                                                                                              \
        static struct hfi_handler hfi_entry;                                                       \
        hfi_add_handler(&hfi_entry, #function, function);                                          \
        HFI_SET_OPTIONS(hfi_entry.options, __VA_ARGS__);                                           \
    }                                                                                              \
    struct hfi_handler

#define HFI_DECLARE_WORKER(line, ...)                                                              \
    __attribute__((constructor)) static void hfi_declare_worker(void)                              \
    {                                                                                              \
        hfi_declared.worker_count++;                                                               \
        hfi_declared.worker.threads = HFI_DEFAULT_THREADS;                                         \
        HFI_SET_OPTIONS(hfi_declared.worker, __VA_ARGS__);                                         \
    }                                                                                              \
    struct hfi_registry

/* ---- Reading the registry ---- */

HFI_PRIVATE const struct hfi_tool *hfi_find_tool(const char *name)
{
    const struct hfi_tool *tool = hfi_declared.tools;
    while (tool != NULL && !hfi_equals(tool->options.name, name))
        tool = tool->next;
    return tool;
}

HFI_PRIVATE const struct hfi_handler *hfi_find_handler(const char *name)
{
    const struct hfi_handler *handler = hfi_declared.handlers;
    while (handler != NULL && !hfi_equals(handler->options.name, name))
        handler = handler->next;
    return handler;
}

HFI_PRIVATE int hfi_thread_limit(void)
{
    return hfi_declared.worker_count > 0 ? hfi_declared.worker.threads : HFI_DEFAULT_THREADS;
}

/* Sets `error` if the declarations have a problem that the pod cannot see. */
HFI_PRIVATE void hfi_check_declarations(struct hfi_error *error)
{
    if (hfi_declared.tools == NULL && hfi_declared.handlers == NULL)
        hfi_set_error(error, "worker.h", "nothing is declared; use HF_TOOL() or HF_HANDLER()");
    if (hfi_declared.worker_count > 1)
        hfi_set_error(error, "HF_WORKER()", "only one file may use it");
    if (hfi_thread_limit() < 1 || hfi_thread_limit() > HFI_MAX_THREADS)
        hfi_set_error(error, "HF_WORKER()", "threads must be between 1 and 1000");
    for (const struct hfi_tool *tool = hfi_declared.tools; tool != NULL; tool = tool->next)
        if (hfi_find_tool(tool->options.name) != tool)
            hfi_set_error(error, tool->options.name, "two tools have this name; set .name");
    for (const struct hfi_handler *handler = hfi_declared.handlers; handler != NULL;
         handler = handler->next)
        if (hfi_find_handler(handler->options.name) != handler)
            hfi_set_error(error, handler->options.name, "two handlers have this name; set .name");
}

/* ---- The hello ---- */

HFI_PRIVATE void hfi_put_option_TEXT(struct hfi_text *text, const char *name, const char *value)
{
    if (value == NULL)
        return;
    hfi_text_add(text, ",");
    hfi_text_add_field(text, name, value);
}

HFI_PRIVATE void hfi_put_option_INT(struct hfi_text *text, const char *name, int64_t value)
{
    char digits[24];
    (void)snprintf(digits, sizeof digits, "%" PRId64, value);
    hfi_put_option_TEXT(text, name, value != HFI_UNSET ? digits : NULL);
}

HFI_PRIVATE void hfi_put_option_BOOL(struct hfi_text *text, const char *name, int64_t value)
{
    if (value != HFI_UNSET)
        hfi_put_option_TEXT(text, name, value != 0 ? "true" : "false");
}

/* Leaves the object of the options open. */
HFI_PRIVATE void hfi_put_name(struct hfi_text *text, const char *name)
{
    hfi_text_add_quoted(text, name, strlen(name));
    hfi_text_add(text, ":{\"defaults\":\"0.7\"");
}

#define HFI_OPTION(type, member, name) hfi_put_option_##type(text, name, options->member);
HFI_PRIVATE void hfi_put_tool(struct hfi_text *text, const struct hfi_tool_options *options)
{
    hfi_put_name(text, options->name);
#include "tool.tbl.h"
    if (options->lookup != NULL)
        hfi_put_option_BOOL(text, "lookup", true);
    if (options->lookup != NULL && options->query == HFI_UNSET && options->capability != NULL &&
        hfi_equals(options->capability, HF_IDEMPOTENCY_KEY))
        hfi_put_option_BOOL(text, "query", true);
    hfi_text_add(text, "}");
}

HFI_PRIVATE void hfi_put_handler(struct hfi_text *text, const struct hfi_handler_options *options)
{
    hfi_put_name(text, options->name);
#include "handler.tbl.h"
    hfi_text_add(text, "}");
}
#undef HFI_OPTION

HFI_PRIVATE const char *hfi_hello(struct hfi_memory *memory, const char *build)
{
    struct hfi_text text = hfi_text_new(memory);
    hfi_text_add(&text, "0 hello {\"protocol\":3,\"tasks\":{},\"tools\":{");
    for (const struct hfi_tool *tool = hfi_declared.tools; tool != NULL; tool = tool->next) {
        hfi_put_tool(&text, &tool->options);
        hfi_text_add(&text, tool->next != NULL ? "," : "");
    }
    hfi_text_add(&text, "},\"handlers\":{");
    for (const struct hfi_handler *handler = hfi_declared.handlers; handler != NULL;
         handler = handler->next) {
        hfi_put_handler(&text, &handler->options);
        hfi_text_add(&text, handler->next != NULL ? "," : "");
    }
    hfi_text_add(&text, "},\"threads\":");
    hfi_text_add_integer(&text, hfi_thread_limit());
    hfi_put_option_TEXT(&text, "build", build);
    hfi_text_add(&text, "}\n");
    return text.data;
}

#endif
