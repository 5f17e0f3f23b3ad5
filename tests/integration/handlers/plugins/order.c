/* The handler `order`: a saga. If the run fails or is cancelled, the undos are sent. */
#include <holdfast/flow.h>

static void order(struct hf *f)
{
    yyjson_val *order = hf_get(f->input, "/order");
    int64_t wait_ms = hf_get_int_or(f, f->input, "/wait_ms", 0);
    if (order == NULL || wait_ms <= 0 || !yyjson_is_arr(hf_get(f->input, "/items")))
        hf_fail(f, "invalid_input", "an order needs order, items and wait_ms");
    if (!hf_need(f, hf_call(f, "reserve", "reserve", order, "release")) ||
        !hf_need(f, hf_call(f, "charge", "charge", order, "refund")) ||
        !hf_need(f, hf_signal(f, "approval", "approved", wait_ms)))
        return;
    struct hf_action *labels = hf_children(f, "label", "label", hf_get(f->input, "/items"));
    /* Shipping cannot be undone, so it comes last. */
    if (hf_need(f, labels) && hf_need(f, hf_call(f, "ship", "ship", order, NULL)))
        hf_succeed(f, labels->value);
}

HF_HANDLER(order);
