/* decision: the endings of a step that the pool itself makes. */
#include "pool/run/decision_int.h"

struct decision decision_succeed(struct span output)
{
    struct decision d = decision_empty("succeed");
    d.finish = SPAN_LIT("succeeded");
    d.output.text = output;
    return d;
}

struct decision decision_fail(struct span failure)
{
    struct decision d = decision_empty("fail");
    d.finish = SPAN_LIT("failed");
    d.output.text = failure;
    return d;
}

struct decision decision_retry(struct span failure, int64_t retry_ms)
{
    struct decision d = decision_empty("retry");
    d.output.text = failure;
    d.release = true;
    d.retry_ms = DB_INT(retry_ms);
    return d;
}

struct span decision_failure(struct arena *arena, const char *reason, struct span detail)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *failure = json_new_object(b);
    json_put_text(b, failure, "reason", span_of(reason));
    json_put_text(b, failure, "detail", detail);
    return json_build(b, failure);
}

struct span decision_failure_field(struct span failure, const char *member, struct arena *arena)
{
    const struct json_value *v;
    struct json_error error;
    return json_parse(failure, NULL, arena, &v, &error) ? json_text(json_get(v, member))
                                                        : SPAN_NULL;
}
