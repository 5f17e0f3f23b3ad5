/* The parts of holdfast/flow.h that the saga does not use. Also compiled as C++. */
#include <holdfast/flow.h>

static yyjson_val *read_labels(struct hf *f, void *argument)
{
    (void)argument;
    return hf_get(f->context, "/labels");
}

static void cases(struct hf *f)
{
    hf_progress(f, hf_json(f, "{'phase': 'paying'}"));
    struct hf_action *labels = hf_step(f, "labels", read_labels, NULL);
    struct hf_action *paid = hf_call(f, "card", "charge", hf_get(f->input, "/order"), NULL);
    if (hf_failed(f, paid))
        paid = hf_call(f, "wallet", "reserve", hf_get(f->input, "/order"), NULL);
    if (!hf_need(f, paid) || !hf_need(f, hf_sleep(f, "nap", 20)) ||
        !hf_need(f, hf_call(f, "ship", "ship", hf_get(f->input, "/order"), NULL)))
        return;
    hf_publish(f, "news", hf_format(f, "%s", yyjson_get_str(hf_get(f->input, "/topic"))), "k",
               labels->value);
    hf_succeed(f, labels->value);
}

HF_HANDLER(cases);
