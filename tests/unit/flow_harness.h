/* Invokes a flow.h handler with a given context, and counts its allocations. In JSON, ' stands for
 * ". */
#ifndef HOLDFAST_TESTS_UNIT_FLOW_HARNESS_H
#define HOLDFAST_TESTS_UNIT_FLOW_HARNESS_H

#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <yyjson.h>

static long allocations, failing_allocation = -1, work_done;
static size_t bytes_held, most_bytes_held;

static void *counted_malloc(size_t size)
{
    work_done += (long)size;
    void *block = allocations++ == failing_allocation ? NULL : malloc(size);
    bytes_held += malloc_usable_size(block);
    most_bytes_held = bytes_held > most_bytes_held ? bytes_held : most_bytes_held;
    return block;
}

static void counted_free(void *block)
{
    bytes_held -= malloc_usable_size(block);
    free(block);
}

static int counted_strcmp(const char *a, const char *b)
{
    work_done += 100;
    return strcmp(a, b);
}

#define malloc(size) counted_malloc(size)
#define free(block) counted_free(block)
#define strcmp counted_strcmp
#include <holdfast/flow.h>
#undef malloc
#undef free
#undef strcmp

#define NOON "2027-01-04T12:00:00Z"
#define NOON_MS "1799064000000"
#define OPERATION(name, tool, status, result)                                                      \
    "{'operation_id':'r/" name "','step_id':'" name "','tool_name':'" tool "','status':'" status   \
    "','result':" result "}"
#define UNDO_OF(name) OPERATION(name ".undo", "holdfast.undo", "succeeded", "null")
#define SETTLED(name, status, at)                                                                  \
    "{'operation_id':'r/" name "','step_id':'" name "','tool_name':'tool','status':'" status       \
    "','result':1,'settled_at':'" at "'}"
#define SIGNAL(id, name, at) "{'signal_id':'" id "','name':'" name "','payload':1,'at':'" at "'}"

static char context[1 << 20];
static yyjson_doc *decision;
static char decision_text[1 << 12]; /* its beginning */
static bool stopping;

static yyjson_doc *parse(char *text)
{
    for (char *c = text; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    return yyjson_read(text, strlen(text), 0);
}

static const char *get(struct holdfast_step *step, const char *pointer)
{
    (void)step, (void)pointer;
    return context;
}

static void decide(struct holdfast_step *step, const char *json)
{
    (void)step;
    decision = yyjson_read(json, strlen(json), 0);
    assert_non_null(decision);
    (void)snprintf(decision_text, sizeof decision_text, "%s", json);
}

static bool should_stop(struct holdfast_step *step)
{
    (void)step;
    return stopping;
}

static int forget(void **state)
{
    (void)state;
    yyjson_doc_free(decision);
    decision = NULL;
    return 0;
}

/* `fields` replace those of a first invocation at noon. */
static void invoke(void (*handler)(struct hf *), const char *fields)
{
    struct holdfast_step step = {.get = get, .decide = decide, .should_stop = should_stop};
    (void)snprintf(context, sizeof context,
                   "{%s%s'run_id':'now','input':{},'now':'" NOON "','as_of':'" NOON "'}", fields,
                   *fields != '\0' ? "," : "");
    yyjson_doc_free(parse(context));
    forget(NULL);
    most_bytes_held = 0;
    hf_invoke(&step, handler, NULL);
    assert_int_equal(bytes_held, 0);
}

/* An empty `json` expects no value. */
static void expect(const char *pointer, const char *json)
{
    char *text = strdup(json), *all = yyjson_write(decision, 0, NULL);
    yyjson_doc *wanted = parse(text);
    yyjson_val *got = yyjson_doc_ptr_get(decision, pointer);
    if (*json == '\0' ? got != NULL : !yyjson_equals(got, yyjson_doc_get_root(wanted)))
        fail_msg("%s is not %s in %s", pointer, json, all);
    yyjson_doc_free(wanted);
    free(text);
    free(all);
}

static void expect_divergence(const char *json)
{
    expect("/failure/reason", "'replay_diverged'");
    expect("/failure/step", json);
    expect("/journal", "");
    expect("/intents", "");
    expect("/consume", "[]");
}

static void expect_error(const char *words)
{
    expect("/failure/reason", "'handler_error'");
    expect("/retry", "true");
    expect("/consume", "[]");
    static const char *const writes[] = {"/checkpoint", "/journal", "/publish", "/intents"};
    for (size_t i = 0; i < sizeof writes / sizeof *writes; i++)
        expect(writes[i], "");
    const char *detail = yyjson_get_str(yyjson_doc_ptr_get(decision, "/failure/detail"));
    if (strstr(detail, words) == NULL)
        fail_msg("\"%s\" is not in: %s", words, detail);
}

#endif
