/* rollout.py in C. Compile it with the strings VERSION and NOTES. */
#include <holdfast/worker.h>

#ifndef VERSION
#define VERSION "v1"
#endif
#ifndef NOTES
#define NOTES "notes"
#endif

static void note(const char *task, const char *what, const char *key)
{
    int notes = open(NOTES, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    assert(notes >= 0);
    (void)dprintf(notes, "%s %s %s %s\n", task, what, VERSION, key);
    (void)close(notes);
}

static void effect(struct hf_op *op)
{
    if (strcmp(op->tool, "ship") == 0 && strcmp(VERSION, "v2") == 0) {
        hf_reject(op, "no_carrier", NULL);
        return;
    }
    note(op->task_id, op->tool, op->key);
    hf_done(op, NULL);
}

#define EFFECT(tool)                                                                               \
    static void tool(struct hf_op *op)                                                             \
    {                                                                                              \
        effect(op);                                                                                \
    }                                                                                              \
    HF_TOOL(tool, .capability = HF_IDEMPOTENCY_KEY, .retention = "24h")

EFFECT(reserve);
EFFECT(release);
EFFECT(charge);
EFFECT(refund);
EFFECT(ship);

static yyjson_val *step(struct hf *f, [[maybe_unused]] void *argument)
{
    note(hf_get_string(f, f->input, "/task"), "step", "-");
    return hf_json(f, "1");
}

static void saga(struct hf *f)
{
    if (hf_need(f, hf_call(f, "reserve", "reserve", f->input, "release")) &&
        hf_need(f, hf_step(f, strcmp(VERSION, "v1") == 0 ? "check" : "verify", step, NULL)) &&
        hf_need(f, hf_signal(f, "go", "go", 3'600'000)) &&
        hf_need(f, hf_call(f, "charge", "charge", f->input, "refund")) &&
        hf_need(f, hf_step(f, "pack", step, NULL)) &&
        hf_need(f, hf_call(f, "ship", "ship", f->input, NULL)))
        hf_succeed(f, hf_json(f, "%s", VERSION));
}
HF_HANDLER(saga, .pinned = true);
