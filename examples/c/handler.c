/* The handler `invoice`: renders an invoice, saves it in a checkpoint, and calls a tool to send it.
 */
#include <holdfast/plugin.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <yyjson.h>

enum { MAX_CUSTOMER = 200, MAX_WORK_MS = 60000 };

/* Sets a field of the decision, and creates the objects above it. */
static bool set_text(yyjson_mut_doc *out, const char *pointer, const char *text)
{
    return yyjson_mut_doc_ptr_add(out, pointer, yyjson_mut_strcpy(out, text));
}

static bool set_copy(yyjson_mut_doc *out, const char *pointer, yyjson_val *value)
{
    return yyjson_mut_doc_ptr_add(out, pointer, yyjson_val_mut_copy(out, value));
}

static bool fail_run(yyjson_mut_doc *out, const char *why)
{
    return set_text(out, "/decision", "fail") && set_text(out, "/failure", why);
}

static bool render(yyjson_val *input, yyjson_mut_doc *out)
{
    const char *customer = yyjson_get_str(yyjson_obj_get(input, "customer"));
    uint64_t ms = yyjson_get_uint(yyjson_obj_get(input, "work_ms"));
    if (customer == NULL || strlen(customer) > MAX_CUSTOMER || ms > MAX_WORK_MS)
        return fail_run(out, "customer must be text of up to 200 bytes, and work_ms at most 60000");

    /* Stands in for a slow library call. A loop of your own should poll step->should_stop(). */
    nanosleep(&(struct timespec){(time_t)(ms / 1000), (long)(ms % 1000) * 1000000}, NULL);
    char text[MAX_CUSTOMER + 32];
    (void)snprintf(text, sizeof text, "Invoice for %s", customer);
    return set_text(out, "/decision", "continue") && set_text(out, "/checkpoint/invoice", text);
}

static bool request_delivery(yyjson_val *invoice, yyjson_mut_doc *out)
{
    yyjson_mut_val *intents = yyjson_mut_arr(out);
    return yyjson_mut_arr_add_obj(out, intents) != NULL && set_text(out, "/decision", "plan") &&
           yyjson_mut_doc_ptr_add(out, "/intents", intents) &&
           set_text(out, "/intents/0/id", "deliver") && set_text(out, "/intents/0/tool", "send") &&
           set_copy(out, "/intents/0/request/text", invoice);
}

static bool decide(yyjson_doc *context, yyjson_mut_doc *out)
{
    yyjson_val *invoice = yyjson_doc_ptr_get(context, "/checkpoint/invoice");
    yyjson_val *status = yyjson_doc_ptr_get(context, "/operations/0/status");
    if (invoice == NULL)
        return render(yyjson_doc_ptr_get(context, "/input"), out);
    if (yyjson_equals_str(status, "succeeded"))
        return set_text(out, "/decision", "succeed") && set_copy(out, "/output", invoice);
    if (yyjson_equals_str(status, "failed_final") || yyjson_equals_str(status, "cancelled"))
        return fail_run(out, "the invoice was not sent");
    return request_delivery(invoice, out);
}

/* Called from several threads at once. */
static void invoke(void *state, struct holdfast_step *step)
{
    (void)state;
    const char *json = step->get(step, "");
    yyjson_doc *context = yyjson_read(json, strlen(json), YYJSON_READ_BIGNUM_AS_RAW);
    yyjson_mut_doc *out = yyjson_mut_doc_new(NULL);
    char *decision = context && decide(context, out) ? yyjson_mut_write(out, 0, NULL) : NULL;
    if (decision != NULL)
        step->decide(step, decision);
    else
        step->fail(step, "out of memory");
    free(decision);
    yyjson_mut_doc_free(out);
    yyjson_doc_free(context);
}

const struct holdfast_plugin holdfast_plugin = {.abi = HOLDFAST_PLUGIN_ABI, .step = invoke};
