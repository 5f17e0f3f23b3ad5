// Keeps the saved progress of steps in the run's checkpoint.
#include "pool/run/saved_progress_int.h"

#include <string.h>

#define PROGRESS "$progress"
#define OWNER "$progress_of" // a retry can inherit the checkpoint, but starts its steps afresh

static const struct json_value *parse(struct span json, struct arena *arena)
{
    const struct json_value *value = NULL;
    const struct json_limits limits = {.any_number = true};
    struct json_error error;
    return json.n > 0 && json_parse(json, &limits, arena, &value, &error) ? value : NULL;
}

static bool may_have_progress(const struct session *s)
{
    return s->config != NULL && s->config->kind == HANDLER_WORKER && s->checkpoint.n > 0 &&
           memmem(s->checkpoint.p, s->checkpoint.n, OWNER, strlen(OWNER)) != NULL;
}

const struct json_value *saved_progress_read(const struct session *s, struct arena *arena)
{
    if (!may_have_progress(s))
        return NULL;
    char run[UUID_TEXT_SIZE];
    const struct json_value *checkpoint = parse(s->checkpoint, arena);
    bool own = span_eq_text(json_text(json_get(checkpoint, OWNER)), uuid_format(s->run_id, run));
    return own ? json_get(checkpoint, PROGRESS) : NULL;
}

static bool ends_step(const struct json_value *journal, struct span step)
{
    for (struct json_iter it = json_iter(journal); json_next(&it);)
        if (span_eq(json_text(json_get(it.value, "name")), step) &&
            span_eq_text(json_text(json_get(it.value, "type")), "done"))
            return true;
    return false;
}

void saved_progress_apply(const struct session *s, struct decision *d,
                          const struct json_value *saved, const struct json_value *journal,
                          struct arena *arena)
{
    d->saves_progress = json_count(saved) > 0;
    if (saved == NULL && !may_have_progress(s))
        return;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *checkpoint = json_new_object(b), *progress = json_new_object(b);
    struct span rest = span_is_null(d->checkpoint.text) ? s->checkpoint : d->checkpoint.text;
    for (struct json_iter it = json_iter(parse(rest, arena)); json_next(&it);)
        if (!span_eq_text(it.key, PROGRESS) && !span_eq_text(it.key, OWNER))
            json_put(b, checkpoint, it.key, json_new_copy(b, it.value));
    const struct json_value *layers[] = {saved_progress_read(s, arena), saved};
    bool any = false;
    for (size_t i = 0; i < COUNT_OF(layers); i++)
        for (struct json_iter it = json_iter(layers[i]); json_next(&it);)
            if (!ends_step(journal, it.key)) {
                json_set(b, progress, it.key, json_new_copy(b, it.value));
                any = true;
            }
    char run[UUID_TEXT_SIZE];
    if (any && !span_eq_text(d->finish, "succeeded")) {
        json_put_node(b, checkpoint, PROGRESS, progress);
        json_put_text(b, checkpoint, OWNER, span_of(uuid_format(s->run_id, run)));
    }
    d->checkpoint.text = json_build(b, checkpoint);
}
