/* The tasks of `bench/run effects` in C. A handler's name, such as posts3, gives the kind and
 * number of actions. */
#include <holdfast/flow.h>

static yyjson_val *work(struct hf *f, [[maybe_unused]] void *argument)
{
    return hf_json(f, "null");
}

static void task(struct hf *f)
{
    const char *handler = hf_get_string(f, f->context, "/handler");
    long count = strtol(handler + strlen("posts"), NULL, 10);
    for (long n = 0; n < count; n++) {
        const char *name = hf_format(f, "c%ld", n);
        struct hf_action *action = handler[0] == 'p'
                                       ? hf_call(f, name, "post", hf_json(f, "{}"), NULL)
                                       : hf_step(f, name, work, NULL);
        if (!hf_need(f, action))
            return;
    }
    hf_succeed(f, hf_json(f, "null"));
}

HF_HANDLER(task);
