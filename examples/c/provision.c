/* The handler `provision`: a saga. If the run fails or is cancelled, the undos are sent. */
#include <holdfast/worker.h>

static void provision(struct hf *f)
{
    const char *host = hf_get_string(f, f->input, "/host");
    struct hf_action *lease = hf_call(f, "address", "allocate", f->input, "release");
    if (!hf_need(f, lease))
        return;
    const char *ip = hf_get_string(f, lease->value, "/ip");
    yyjson_val *entry = hf_json(f, "{'host': %s, 'ip': %s}", host, ip);
    int64_t wait_ms = hf_get_int_or(f, f->input, "/wait_ms", 600000);
    /* A host that is in service cannot be taken back, so that call comes last. */
    if (hf_need(f, hf_call(f, "name", "add_name", entry, "remove_name")) &&
        hf_need(f, hf_signal(f, "boot", "booted", wait_ms)) &&
        hf_need(f, hf_call(f, "service", "activate", entry, NULL)))
        hf_succeed(f, entry);
}
HF_HANDLER(provision);
