// holdfast failover audit: prints the findings and the totals.
#include "cli/commands.h"
#include "cli/session.h"

static void print_finding(void *opaque, const struct json_value *v, struct span note)
{
    (void)opaque, (void)note;
    if (json_get(v, "pod") != NULL) {
        printf("pod       %s from before the failover: %lld leases, %lld claims",
               json_is(json_get(v, "pod"), JSON_NULL) ? "(no name)" : field_text(v, "pod"),
               field_integer(v, "leases"), field_integer(v, "claims"));
        if (*field_text(v, "may_act_until") != '\0')
            printf(", the last until %.23s UTC", field_text(v, "may_act_until"));
        printf(", refused %lld times since\n", field_integer(v, "refused"));
        return;
    }
    printf("%-9s", field_text(v, "verdict"));
    print_field(" operation ", v, "operation_id");
    print_field(" run ", v, "run_id");
    print_field("  task ", v, "task_id");
    print_field(" of tenant ", v, "tenant_id");
    print_field("  Kafka: ", v, "status_in_kafka");
    if (field_integer(v, "attempt_in_kafka") > 0)
        printf("  claimed: attempt %lld", field_integer(v, "attempt_in_kafka"));
    putchar('\n');
}

static void print_end(const struct admin_reply *r)
{
    const struct json_value *v = r->value;
    printf("%.*s%lld runs and %lld operations compared (%lld events, %lld claims in Kafka): "
           "%lld forks, %lld orphan effects, %lld added to the ledger; the gate is %s\n",
           SPAN_ARG(r->note), field_integer(v, "runs"), field_integer(v, "operations"),
           field_integer(v, "events"), field_integer(v, "claims"), field_integer(v, "forks"),
           field_integer(v, "orphans"), field_integer(v, "adopted"), field_text(v, "gate"));
}

int command_failover_audit(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES | CONFIG_NEEDS_KAFKA, &a))
        return EXIT_CANNOT_RUN;
    a.on_item = invocation_flag(inv, "json") ? session_print_item : print_finding;
    const char *reason = invocation_value(inv, "reason");
    struct adopt_in who = {span_of(session_by(inv)),
                           span_of(reason == NULL ? "failover audit" : reason)};
    struct admin_reply reply = admin_failover_audit(&a, who, invocation_flag(inv, "dry-run"),
                                                    invocation_flag(inv, "keep-closed"));
    return session_finish(inv, reply, print_end);
}
