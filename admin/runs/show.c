// Stories, opened and masked.
#include "admin/admin_int.h"

#include "base/transit.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

static bool has_placeholder(struct span json)
{
    static const char *const marks[] = {"\"[masked]\"", "\"sealed with ", "\"not shown: "};
    for (size_t i = 0; i < COUNT_OF(marks); i++)
        if (json.n > 0 && memmem(json.p, json.n, marks[i], strlen(marks[i])) != NULL)
            return true;
    return false;
}

// A client rejects an output that contains a placeholder, unless it is the task's own text. Only a
// mask replaces a part of a value; the others replace all of it with a short string.
static struct span mark_intact(struct span opened, struct span masked, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *before, *after;
    struct json_error error;
    if (masked.n < VALUE_LARGE_BYTES || !has_placeholder(opened) ||
        !json_parse(opened, &limits, arena, &before, &error) ||
        !json_parse(masked, &limits, arena, &after, &error) || json_get(after, "runs") == NULL)
        return masked;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *story = json_new_copy(b, after), *runs = json_new_array(b);
    struct json_iter original = json_iter(json_get(before, "runs"));
    for (struct json_iter it = json_iter(json_get(after, "runs"));
         json_next(&it) && json_next(&original);) {
        struct json_node *run = json_new_copy(b, it.value);
        struct span output = json_write(json_get(it.value, "output"), arena);
        if (output.n >= VALUE_LARGE_BYTES &&
            span_eq(output, json_write(json_get(original.value, "output"), arena)))
            json_put_bool(b, run, "output_intact", true);
        json_push(b, runs, run);
    }
    json_set(b, story, SPAN_LIT("runs"), runs);
    return json_build(b, story);
}

struct span story_for_people(const struct config *cfg, struct span story, struct arena *arena)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(cfg);
    const struct seal_scope none = {0};
    struct span opened = SPAN_NULL, why;
    if (seal_document(seal, SEAL_ACT_SHOW, story, &none, arena, &opened, &why) != SEAL_OPENED)
        return SPAN_LIT("null"); // what cannot be opened is a text that says so
    return mark_intact(opened, mask_story(cfg, opened, arena), arena);
}

bool story_for_use(const struct config *cfg, struct span story, struct arena *arena,
                   struct span *ret, struct span *ret_why)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(cfg);
    const struct seal_scope none = {0};
    return seal_document(seal, SEAL_ACT_OPEN, story, &none, arena, ret, ret_why) == SEAL_OPENED;
}

static bool has_story(const struct story_row *rows, size_t n)
{
    return n > 0 && !span_is_null(rows[0].story.text);
}

static bool call_story(struct admin *a, const struct story_in *in, struct story_row **rows,
                       size_t *n)
{
    if (in->operations > 0 && admin_call(a, &read_short_story, in, NULL, a->arena, rows, n))
        return true;
    if (in->operations > 0 && a->failure.outcome != OUTCOME_DB_DRIFT) // as before a migration
        return false;
    return admin_call(a, &read_story, in, NULL, a->arena, rows, n);
}

// Tries a UUID as a run first, then as a task; in->run.is_null tells which was found.
static bool find_story(struct admin *a, struct story_in *in, struct story_row **rows, size_t *n)
{
    if (!call_story(a, in, rows, n))
        return false;
    if (has_story(*rows, *n) || in->run.is_null)
        return true;
    in->run.is_null = true;
    bool ok = call_story(a, in, rows, n);
    in->run.is_null = ok && has_story(*rows, *n);
    return ok;
}

bool admin_is_run(struct admin *a, struct span tenant, const char *id, bool *ret)
{
    struct story_in in = {.tenant = tenant, .task = span_of(id)};
    in.run.is_null = !uuid_parse(in.task, &in.run.v);
    struct story_row *rows;
    size_t n;
    bool ok = in.run.is_null || find_story(a, &in, &rows, &n);
    *ret = !in.run.is_null;
    return ok;
}

struct admin_reply admin_show(struct admin *a, struct span tenant, const char *task_or_run,
                              int operations)
{
    struct story_in in = {.tenant = tenant, .task = span_of(task_or_run), .operations = operations};
    in.run.is_null = !uuid_parse(in.task, &in.run.v);
    struct story_row *rows;
    size_t n;
    if (!find_story(a, &in, &rows, &n))
        return a->failure;
    if (!has_story(rows, n))
        return admin_fail(a, OUTCOME_MISSING,
                          "check the spelling and --tenant. A new submission may still be in Kafka "
                          "(holdfast wait); a rejected one is in holdfast dlq list; an old one may "
                          "have been purged (holdfast retention show)",
                          "there is no %s %s", in.run.is_null ? "task" : "run or task",
                          task_or_run);
    struct admin_reply reply = {.json = story_for_people(a->cfg, rows[0].story.text, a->arena)};
    struct json_error problem;
    struct json_limits limits = {.any_number = true};
    if (!json_parse(reply.json, &limits, a->arena, &reply.value, &problem))
        return (struct admin_reply){.json = reply.json, .note = problem.detail};
    return reply;
}
