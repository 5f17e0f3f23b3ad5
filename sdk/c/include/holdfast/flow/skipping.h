/* Time skipping for tests: a signal moves the run's clock to the end of its next timed wait. The
 * journal records each skip as {type: "$skip", value: MILLISECONDS}. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_SKIPPING_H
#define HOLDFAST_FLOW_SKIPPING_H

#define HFI_SKIP_TYPE "$skip"
#define HFI_SKIP_SIGNAL "holdfast.skip"

/* A time of the context, by the run's clock. */
HFI_PRIVATE int64_t hfi_run_time(const struct hfi_invocation *invocation, yyjson_val *object,
                                 const char *key)
{
    return hfi_time_field(object, key) + invocation->skipped_ms;
}

HFI_PRIVATE bool hfi_may_skip(const struct hfi_invocation *invocation)
{
    return yyjson_get_bool(yyjson_obj_get(invocation->context, "time_skipping"));
}

/* The ID of the oldest signal that asks for a skip, or NULL. */
HFI_PRIVATE const char *hfi_skip_request(const struct hfi_invocation *invocation)
{
    yyjson_arr_iter signals = yyjson_arr_iter_with(yyjson_obj_get(invocation->context, "signals"));
    for (yyjson_val *next; (next = yyjson_arr_iter_next(&signals)) != NULL;)
        if (hfi_equals(hfi_string_field(next, "name"), HFI_SKIP_SIGNAL))
            return hfi_string_field(next, "signal_id");
    return NULL;
}

#endif
