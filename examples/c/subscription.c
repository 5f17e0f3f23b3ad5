/* Charges a subscription once a month for a year. After a declined charge, the customer has a week
 * to update the card. */
#include <holdfast/worker.h>

#define DAY_MS INT64_C(86400000)

/* True once the month is paid. */
static bool pay(struct hf *f, int month)
{
    struct hf_action *charge =
        hf_call(f, hf_format(f, "charge:%d", month), "charge", f->input, NULL);
    if (hf_failed(f, charge) == NULL)
        return hf_need(f, charge);
    return hf_need(f, hf_call(f, hf_format(f, "remind:%d", month), "remind", f->input, NULL)) &&
           hf_need(f, hf_signal(f, hf_format(f, "card:%d", month), "card_updated", 7 * DAY_MS)) &&
           hf_need(f, hf_call(f, hf_format(f, "again:%d", month), "charge", f->input, NULL));
}

static void subscription(struct hf *f)
{
    int64_t began = hf_now(f, "began");
    for (int month = 1; month <= 12; month++) {
        int64_t paid_until = began + 30 * DAY_MS * month;
        if (!pay(f, month) ||
            !hf_need(f, hf_sleep_until(f, hf_format(f, "month:%d", month), paid_until)))
            return;
    }
    hf_succeed(f, hf_json(f, "{'days': %" PRId64 "}", (hf_now(f, "ended") - began) / DAY_MS));
}

HF_HANDLER(subscription);
