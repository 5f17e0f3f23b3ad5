/* A handler written for the flow.h of release 0.8.0. Do not adapt it to newer releases. */
#include <holdfast/flow.h>

static yyjson_val *draw_number(struct hf *f, void *argument)
{
    (void)argument;
    FILE *steps = fopen(yyjson_get_str(hf_get(f->input, "/steps")), "a");
    if (steps == NULL) {
        hf_fail(f, "no_file", "cannot open the list of steps");
        return NULL;
    }
    (void)fprintf(steps, "%s\n", yyjson_get_str(hf_get(f->input, "/id")));
    (void)fclose(steps);
    return hf_json(f, "{\"number\": %d}", 7);
}

static void order(struct hf *f)
{
    struct hf_action *number = hf_step(f, "number", draw_number, NULL);
    if (!hf_need(f, number) || !hf_need(f, hf_call(f, "charge", "pay", number->value, "pay")))
        return;
    struct hf_action *packed = hf_signal(f, "packed", "packed", HF_FOREVER);
    if (!hf_need(f, packed) || !hf_need(f, hf_sleep(f, "pause", 1)) ||
        !hf_need(f, hf_signal(f, "collected", "collected", 3600000)) ||
        !hf_need(f, hf_call(f, "ship", "pay", packed->value, NULL)))
        return;
    hf_succeed(f, packed->value);
}

HF_HANDLER(order);
