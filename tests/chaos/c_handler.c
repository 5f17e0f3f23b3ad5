/* A flow.h plugin for the random faults; c_handlers.py submits and checks its tasks. */
#include <holdfast/flow.h>

#include <sys/random.h>

/* Every execution has another result, so the calls show if one is used that was not saved. */
static yyjson_val *draw_token(struct hf *f, void *argument)
{
    (void)argument;
    uint32_t token = 0;
    if (getrandom(&token, sizeof token, 0) != sizeof token)
        return NULL;
    return hf_json(f, "%" PRIu32, token);
}

static void order(struct hf *f)
{
    struct hf_action *token = hf_step(f, "token", draw_token, NULL);
    yyjson_val *request = hf_json(f, "{'token': %" PRId64 "}", hf_get_int(f, token->value, ""));
    if (!hf_need(f, hf_call(f, "first", "safe", request, NULL)))
        return;
    struct hf_action *go = hf_signal(f, "go", "go", HF_FOREVER);
    struct hf_action *timeout = hf_sleep(f, "timeout", hf_get_int(f, f->input, "/ms"));
    struct hf_action *race = hf_first(f, "race", go, timeout, NULL);
    if (!hf_need(f, race))
        return;
    if (hf_get_bool(f, f->input, "/fail_first") && hf_get(f->context, "/prev_run_id") == NULL)
        hf_fail(f, "as asked", NULL);
    if (hf_need(f,
                hf_call(f, race->winner == go ? "signalled" : "timed-out", "safe", request, NULL)))
        hf_succeed(
            f, hf_json(f, "{'request': %p, 'signalled': %d}", (void *)request, race->winner == go));
}

HF_HANDLER(order);
