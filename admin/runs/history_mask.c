// Applies the masks to a run's history. For its entries, see sdk/worker-protocol.md.
#include "admin/histories.h"

#include "admin/value.h"
#include "schemas/protect/mask.h"

struct masker {
    const struct config *cfg;
    struct arena *arena;
    struct json_builder *b;
};

// A value can pass between tools, steps and children, so the masks of all of them apply.
static const struct json_value *hide(const struct masker *m, const struct json_value *value)
{
    value = mask_run_value(m->cfg, SPAN_LIT(""), value, m->arena);
    return mask_tool_value(m->cfg, NULL, value, m->arena);
}

// A pointer cannot reach into the text of a failure, so that text is withheld.
static const struct json_value *hide_failure(const struct masker *m, const struct json_value *value)
{
    static const char *const texts[] = {"detail", "traceback"};
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        if (json_get(value, texts[i]) != NULL)
            value = value_with_text(m->arena, value, texts[i], SPAN_LIT("[masked]"));
    const struct json_value *cause = json_get(value, "cause");
    if (cause != NULL)
        value = value_with(m->arena, value, "cause", hide_failure(m, cause));
    return hide(m, value);
}

// The journal holds values as JSON text.
static struct json_node *hide_in_text(const struct masker *m, const struct json_value *text,
                                      bool is_failure)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value;
    struct json_error error;
    struct span json = json_text(text);
    if (json.n == 0 || (json.p[0] != '{' && json.p[0] != '['))
        return json_new_copy(m->b, text);
    if (!json_parse(json, &limits, m->arena, &value, &error))
        return json_new_text(m->b, SPAN_LIT("\"[masked]\""));
    value = is_failure ? hide_failure(m, value) : hide(m, value);
    return json_new_text(m->b, json_write(value, m->arena));
}

// No mask can name a key or header, and either may repeat a masked field, so both are withheld.
static struct json_node *hide_record(const struct masker *m, const struct json_value *record)
{
    struct json_node *made = json_new_copy(m->b, record), *headers = json_new_array(m->b);
    for (struct json_iter it = json_iter(json_get(record, "headers")); json_next(&it);) {
        struct json_node *header = json_new_object(m->b);
        json_put_copy(m->b, header, "name", json_get(it.value, "name"));
        json_put_text(m->b, header, "value", SPAN_LIT("[masked]"));
        json_push(m->b, headers, header);
    }
    json_set(m->b, made, SPAN_LIT("headers"), headers);
    if (json_get(record, "key") != NULL) {
        json_set(m->b, made, SPAN_LIT("key"), json_new_text(m->b, SPAN_LIT("[masked]")));
        json_set(m->b, made, SPAN_LIT("key_base64"), json_new_text(m->b, SPAN_LIT("")));
    }
    return made;
}

static struct json_node *copy(const struct masker *m, const struct json_value *value);

// NULL: the field is left out.
static struct json_node *copy_field(const struct masker *m, const struct json_iter *field,
                                    const struct json_value *object)
{
    struct span key = field->key;
    if (span_eq_text(key, "input"))
        return json_new_copy(m->b, hide(m, field->value));
    if (span_eq_text(key, "record") && json_is(field->value, JSON_OBJECT))
        return hide_record(m, field->value);
    if (span_eq_text(key, "result"))
        return json_new_copy(m->b, span_eq_text(value_text(object, "status"), "succeeded")
                                       ? hide(m, field->value)
                                       : hide_failure(m, field->value));
    if (span_eq_text(key, "value") || span_eq_text(key, "error"))
        return hide_in_text(m, field->value, span_eq_text(key, "error"));
    // A short value can be guessed from its checksum.
    if (span_eq_text(key, "digest") || span_eq_text(key, "request_digest"))
        return json_new_text(m->b, SPAN_LIT(""));
    if (span_eq_text(key, "fields") || span_eq_text(key, "defaults") ||
        span_eq_text(key, "output") || span_eq_text(key, "failure") || span_eq_text(key, "undos") ||
        span_eq_text(key, "checkpoint"))
        return NULL;
    return copy(m, field->value);
}

static struct json_node *copy(const struct masker *m, const struct json_value *value)
{
    bool is_object = json_is(value, JSON_OBJECT);
    if (!is_object && !json_is(value, JSON_ARRAY))
        return json_new_copy(m->b, value);
    struct json_node *made = is_object ? json_new_object(m->b) : json_new_array(m->b);
    for (struct json_iter it = json_iter(value); json_next(&it);) {
        struct json_node *child = is_object ? copy_field(m, &it, value) : copy(m, it.value);
        if (!is_object)
            json_push(m->b, made, child);
        else if (child != NULL)
            json_put(m->b, made, it.key, child);
    }
    return made;
}

struct span history_masked(const struct config *cfg, const struct json_value *context,
                           struct arena *arena)
{
    bool masked = mask_is_on(cfg, NULL);
    for (size_t i = 0; i < cfg->n_handlers; i++)
        masked |= cfg->handlers[i].masks.n > 0;
    if (!masked)
        return json_write(context, arena);
    const struct masker m = {cfg, arena, json_builder_new(arena)};
    struct json_node *made = copy(&m, context);
    json_put_bool(m.b, made, "masked", true);
    return json_build(m.b, made);
}
