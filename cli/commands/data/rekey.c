// holdfast rekey: prints the progress and the keys still in use.
#include "cli/commands.h"
#include "cli/session.h"

static void print_part(void *opaque, const struct json_value *v, struct span note)
{
    (void)opaque, (void)note;
    printf("%-12s %lld re-encrypted%s\n", field_text(v, "part"), field_integer(v, "replaced"),
           field_integer(v, "left") > 0 ? ", some could not be decrypted" : "");
}

static void print_keys(const struct config *cfg, const struct json_value *keys)
{
    for (struct json_iter it = json_iter(keys); json_next(&it);)
        printf("key %s encrypts %lld rows of %s\n", field_text(it.value, "key"),
               field_integer(it.value, "rows"), field_text(it.value, "part"));
    for (size_t k = 0; k < cfg->n_keys; k++) {
        bool used = false;
        for (struct json_iter it = json_iter(keys); json_next(&it);)
            used |= strcmp(field_text(it.value, "key"), cfg->keys[k].name) == 0;
        if (!used)
            printf("key %s is unused%s\n", cfg->keys[k].name,
                   strcmp(cfg->keys[k].name, cfg->encryption.write_key) == 0
                       ? ""
                       : ": remove its section once no pod writes with it");
    }
}

int command_rekey(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    a.on_item = invocation_flag(inv, "json") ? NULL : print_part;
    struct admin_reply reply =
        admin_rekey(&a, invocation_flag(inv, "plain"), invocation_flag(inv, "count"));
    int code = session_finish(inv, reply, NULL);
    if (reply.error == NULL && !invocation_flag(inv, "json"))
        print_keys(a.cfg, json_get(reply.value, "keys"));
    if (reply.outcome == OUTCOME_CHECK_FAILED)
        say_error("declare the missing key, or check the row for damage",
                  "%lld rows were skipped: %s", field_integer(reply.value, "left"),
                  field_text(reply.value, "why"));
    return code;
}
