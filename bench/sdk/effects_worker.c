/* The tasks and tools of `bench/run end-to-end` in C, as in effects_app.mjs. */
#include <holdfast/worker.h>

static void effect(struct hf_op *op)
{
    hf_done(op, NULL);
}
HF_TOOL(effect);
HF_TOOL(effect, .name = "reserve", .capability = HF_IDEMPOTENCY_KEY, .retention = "23h");
HF_TOOL(effect, .name = "release", .capability = HF_IDEMPOTENCY_KEY, .retention = "23h");

static void call_in_turn(struct hf *f, int count, const char *tool, const char *undo)
{
    for (int n = 0; n < count; n++) {
        yyjson_val *request = undo != NULL ? hf_json(f, "{'n': %d}", n) : hf_json(f, "{}");
        if (!hf_need(f, hf_call(f, hf_format(f, "c%d", n), tool, request, undo)))
            return;
    }
    hf_succeed(f, hf_json(f, "null"));
}

static void calls1(struct hf *f)
{
    call_in_turn(f, 1, "effect", NULL);
}
HF_HANDLER(calls1);

static void calls3(struct hf *f)
{
    call_in_turn(f, 3, "effect", NULL);
}
HF_HANDLER(calls3);

static void saga3(struct hf *f)
{
    call_in_turn(f, 3, "reserve", "release");
}
HF_HANDLER(saga3);
