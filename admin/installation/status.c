// The state of the whole installation.
#include "admin/query_int.h"

#include "admin/installation/findings_int.h"
#include "base/clock.h"
#include "pool/ingest/ingest.h"
#include "schemas/protect/seal_text.h"

enum { LAG_TIMEOUT_MS = 2000, LAG_CACHE_MS = 5000 };

int64_t admin_ingest_lag(struct admin *a)
{
    if (config_kafka_value(a->cfg, "bootstrap.servers", KAFKA_CONSUMER) == NULL ||
        admin_broker(a) == NULL)
        return -1;
    const char *topics[INGEST_TOPICS_MAX];
    size_t n = ingest_topics(a->cfg, topics, a->arena);
    int64_t total = 0;
    for (size_t i = 0; i < n; i++) {
        int64_t lag;
        if (broker_group_lag(a->broker, a->cfg->ingest.group, topics[i], LAG_TIMEOUT_MS, &lag,
                             NULL) != BROKER_OK)
            return -1;
        total += lag;
    }
    return total;
}

static bool kafka_is_failing(const struct json_value *status)
{
    for (struct json_iter it = json_iter(json_get(status, "outages")); json_next(&it);)
        if (span_eq_text(value_text(it.value, "dependency"), "Kafka"))
            return true;
    return false;
}

struct admin_reply admin_status(struct admin *a, bool quick, bool findings)
{
    const struct json_value *query = quick ? value_with_true(a->arena, NULL, "quick") : NULL;
    struct admin_reply status = admin_query(
        a, &query_status, findings ? value_with_true(a->arena, query, "findings") : query);
    if (status.error != NULL)
        return status;
    if (clock_mono_us() >= a->lag_expires_us) {
        a->lag = kafka_is_failing(status.value) ? -1 : admin_ingest_lag(a);
        a->lag_expires_us = clock_deadline_us(LAG_CACHE_MS * CLOCK_MS);
    }
    const struct json_value *value =
        a->lag < 0 ? value_with(a->arena, status.value, "lag", NULL)
                   : value_with_integer(a->arena, status.value, "lag", a->lag);
    return admin_value_reply(a, OUTCOME_OK, findings ? status_with_findings(a, value) : value);
}

void admin_report_failed_start(struct admin *a, struct span worker_errors)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *report = json_new_object(b);
    json_put_text(b, report, "pod", span_of(a->cfg->pod.name));
    json_put_text(b, report, "version", SPAN_LIT(HOLDFAST_VERSION));
    json_put_node(b, report, "slots", json_new_object(b));
    json_put_integer(b, report, "uptime_ms", 0);
    json_put_integer(b, report, "ttl_ms", 0);
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    json_put_raw(b, report, "worker_errors", seal_texts_in(seal, worker_errors, a->arena));
    const struct document_in in = {{json_build(b, report)}};
    struct document_row *row;
    bool stored = admin_call(a, &record_pod, &in, NULL, a->arena, (void *)&row, NULL);
    (void)stored; // the pod has printed the error, and exits in either case
}

struct admin_reply admin_outages(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_outages, query);
}
