/* The handler `invoice`: renders an invoice in a step, and calls the tool `send`. */
#include <holdfast/worker.h>
#include <sys/stat.h>
#include <time.h>

enum { MAX_WORK_MS = 60000 };

static yyjson_val *render(struct hf *f, void *customer)
{
    /* Stands in for a slow library call. A loop of your own should poll hf_should_stop(). */
    int64_t ms = hf_get_int_or(f, f->input, "/work_ms", 0);
    nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL);
    return hf_json(f, "%s", hf_format(f, "Invoice for %s", yyjson_get_str(customer)));
}

static void invoice(struct hf *f)
{
    yyjson_val *customer = hf_get(f->input, "/customer");
    if (!yyjson_is_str(customer) || hf_get_int_or(f, f->input, "/work_ms", 0) > MAX_WORK_MS)
        hf_fail(f, "invalid_input", "customer must be a string, and work_ms at most 60000");
    struct hf_action *rendered = hf_step(f, "render", render, customer);
    if (!hf_need(f, rendered))
        return;
    yyjson_val *request = hf_json(f, "{'text': %s}", hf_get_string(f, rendered->value, ""));
    if (hf_need(f, hf_call(f, "deliver", "send", request, NULL)))
        hf_succeed(f, rendered->value);
}
HF_HANDLER(invoice);

/* Names a file after the run, which sends one invoice, so a resend creates no second file. */
static void send_invoice(struct hf_op *op)
{
    (void)mkdir("sent", 0777);
    const char *path = hf_format(op, "sent/%s", op->run_id);
    if (yyjson_val_write_file(path, op->request, 0, NULL, NULL))
        hf_done(op, NULL);
}
HF_TOOL(send_invoice, .name = "send", .capability = HF_IDEMPOTENCY_KEY, .retention = "24h");
