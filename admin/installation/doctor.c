// holdfast doctor: looks at everything a pod will need and says for each what is wrong and what to
// do about it.
//
// A check is one line; it never stops the others. "warn" is what works and will hurt one day;
// "fail" must be fixed.
#include "admin/installation/doctor_int.h"

#include "pool/ingest/registry.h"

static void check_registry(struct doctor *d)
{
    if (*d->cfg->schema_registry.url == '\0')
        return;
    const char *problem = registry_check(d->cfg, d->arena);
    must(d, problem == NULL, VERDICT_FAIL, "schema_registry", "connected", problem,
         "start the registry, or correct [schema_registry]");
}

struct admin_reply admin_doctor(struct admin *a, bool fail_on_outage)
{
    struct doctor d = {
        .cfg = a->cfg, .admin = a, .arena = a->arena, .b = json_builder_new(a->arena)};
    d.outage = fail_on_outage ? VERDICT_FAIL : VERDICT_WARN;
    d.checks = json_new_array(d.b);
    check_postgres(&d);
    check_programs(&d);
    check_redis(&d);
    check_registry(&d);
    check_kafka(&d);
    struct json_node *root = json_new_object(d.b);
    json_put_integer(d.b, root, "failed", (int64_t)d.failed);
    json_put_integer(d.b, root, "warned", (int64_t)d.warned);
    json_put_node(d.b, root, "checks", d.checks);
    return admin_reply(d.failed == 0 ? OUTCOME_OK : OUTCOME_CHECK_FAILED, d.b, root,
                       span_of(d.kafka_error));
}
