/* The tools of the saga, on the library of ipam.h. */
#include <holdfast/worker.h>

#include "ipam.h"

static const char *log_in(const char *appliance, void **state)
{
    *state = ipam_login(appliance);
    return *state == NULL ? "cannot log in to the appliance" : NULL;
}

static void log_out(void *state)
{
    ipam_logout(state);
}

HF_WORKER(.open = log_in, .close = log_out, .threads = 1);

/* After IPAM_TIMEOUT the appliance may have acted, so there is no outcome to report. */
static void report(struct hf_op *op, enum ipam_status status, yyjson_val *result)
{
    if (status == IPAM_OK)
        hf_done(op, result);
    else if (status == IPAM_FULL)
        hf_reject(op, "no_address", "the pool has no such address");
    else if (status == IPAM_OFFLINE)
        hf_not_sent(op, "the appliance is offline", HF_BACKOFF);
}

static void allocate(struct hf_op *op)
{
    char address[16] = "";
    enum ipam_status status = ipam_allocate(op->state, op->key, address);
    report(op, status, hf_json(op, "{'ip': %s}", address));
}
HF_TOOL(allocate, .capability = HF_IDEMPOTENCY_KEY, .retention = "24h");

static void release(struct hf_op *op)
{
    const char *address = hf_get_string(op, op->undone.result, "/ip");
    if (hf_valid(op))
        report(op, ipam_release(op->state, op->undone.key, address), NULL);
}
HF_TOOL(release, .capability = HF_IDEMPOTENCY_KEY, .retention = "24h");

static void set_entry(struct hf_op *op, const char *table, const char *host)
{
    const char *address = hf_get_string(op, op->request, "/ip");
    if (hf_valid(op))
        report(op, ipam_set(op->state, table, address, host), NULL);
}

static void add_name(struct hf_op *op)
{
    set_entry(op, "names", hf_get_string(op, op->request, "/host"));
}
HF_TOOL(add_name, .capability = HF_IDEMPOTENCY_KEY, .retention = "24h");

static void remove_name(struct hf_op *op)
{
    set_entry(op, "names", NULL);
}
HF_TOOL(remove_name, .capability = HF_IDEMPOTENCY_KEY, .retention = "24h");

static void activate(struct hf_op *op)
{
    set_entry(op, "active", hf_get_string(op, op->request, "/host"));
}
HF_TOOL(activate, .capability = HF_IDEMPOTENCY_KEY, .retention = "24h");
