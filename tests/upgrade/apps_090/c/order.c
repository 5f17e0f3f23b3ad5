/* app.py in C, written for the flow.h of release 0.9.0. Do not adapt it to newer releases. */
#include <holdfast/flow.h>

static yyjson_val *act(struct hf *f, void *what)
{
    const char *path = getenv("EFFECTS");
    const char *task = hf_get_string(f, f->input, "/task");
    bool closed =
        path == NULL || access(hf_format(f, "%s.%s.%s", path, task, (char *)what), F_OK) == 0;
    FILE *effects = closed ? NULL : fopen(path, "a");
    if (effects == NULL) {
        hf_retry(f, "closed", HF_BACKOFF);
        return NULL;
    }
    (void)fprintf(effects, "%s %s\n", task, (char *)what);
    (void)fclose(effects);
    return hf_json(f, "%s", (char *)what);
}

static void order(struct hf *f)
{
    yyjson_val *task = hf_get(f->input, "/task");
    const char *undo = hf_get_bool(f, f->input, "/undo") ? "c_refund" : NULL;
    if (!hf_need(f, hf_step(f, "draw", act, "draw")) ||
        !hf_need(f, hf_call(f, "pay", "c_pay", task, undo)) ||
        !hf_need(f, hf_step(f, "pack", act, "pack")))
        return;
    struct hf_action *ship = hf_call(f, "ship", "c_ship", task, NULL);
    bool failed = hf_failed(f, ship) != NULL;
    if (!failed && !hf_need(f, ship))
        return;
    if (failed && hf_get_bool(f, f->input, "/cleans") &&
        !hf_need(f, hf_step(f, "c_refund", act, "cleanup")))
        return;
    if (hf_get_bool(f, f->input, "/waits") && !hf_need(f, hf_signal(f, "go", "go", HF_FOREVER)))
        return;
    if (failed)
        hf_fail(f, "unshipped", NULL);
    else
        hf_succeed(f, ship->value);
}

HF_HANDLER(order);
