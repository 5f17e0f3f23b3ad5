// Findings about records that the pods do not read from Kafka.
#include "admin/installation/findings_int.h"

// A filter for rare events selects none for a while after each restart.
enum { MANY_EVENTS = 1000 };
enum { LARGE_LAG = 100000 }; // as in the alert HoldfastKafkaLag

static void check_expired(struct findings *all, const struct json_value *loss)
{
    const char *message = arena_printf(
        all->arena, "Kafka removed %s of topic %s before a pod read them.",
        findings_count(all, value_integer(loss, "count"), "record"), text_of(loss, "topic"));
    findings_add(all, (struct finding){
                          SEVERITY_ERROR, "records_lost", message, .since = text_of(loss, "since"),
                          .advice = "Send them again, and raise the topic's retention. The pods "
                                    "have logged their offsets as kafka.records_lost."});
}

static const char *advice_for_paused(struct span needs)
{
    if (span_eq_text(needs, "start_time"))
        return "Set start_time to the time of the first event that should start a run, or to "
               "1970-01-01T00:00:00Z for all events.";
    if (span_eq_text(needs, "another start_time"))
        return "Remove start_time to begin with the next unread event. To get the earlier events, "
               "stop the pods, and set the offsets of ingest.group for this topic to that time.";
    if (span_eq_text(needs, "a choice of order"))
        return "If the events of one key must apply in order, as the changes of a row must, give "
               "the handler ordered = true and key_by = key. Otherwise give the source "
               "ordered = false.";
    if (span_eq_text(needs, "its handler"))
        return "Start the application, or correct the source's option handler.";
    return "Set connect_types = all to get such values as text, such as 12.30, or "
           "connect_types = none if the task decodes them. Task IDs that contain one differ "
           "between the two.";
}

static void check_paused(struct findings *all, const struct json_value *paused)
{
    const char *message =
        arena_printf(all->arena, "Source %s needs %s, so the events of topic %s wait in Kafka.",
                     text_of(paused, "source"), text_of(paused, "needs"), text_of(paused, "topic"));
    const char *advice = advice_for_paused(value_text(paused, "needs"));
    findings_add(all, (struct finding){SEVERITY_ERROR, "source_paused", message,
                                       .cause = text_of(paused, "cause"), .advice = advice});
}

// `counts` is an entry of source_counts().
static void check_source(struct findings *all, const struct json_value *counts)
{
    const char *name = text_of(counts, "name");
    int64_t read = value_integer(counts, "read");
    if (json_bool(json_get(counts, "waits_for_schema")))
        findings_add(
            all, (struct finding){
                     SEVERITY_ERROR, "source_paused",
                     arena_printf(all->arena, "Source %s waits for the schema of an event.", name),
                     .advice = "Look for schema_registry.failed in the pods' logs.",
                     .effect_of = ROLE_OUTAGE});
    else if (read >= MANY_EVENTS && value_integer(counts, "selected") == 0)
        findings_add(all, (struct finding){
                              SEVERITY_NOTE, "source_unselected",
                              arena_printf(all->arena,
                                           "Source %s has selected none of the %lld events that "
                                           "the running pods have read.",
                                           name, (long long)read),
                              .advice = "Check filter and filter_value, and whether an earlier "
                                        "source takes the events."});
}

static void check_lag(struct findings *all)
{
    int64_t lag = value_integer(all->status, "lag");
    if (lag > LARGE_LAG)
        findings_add(all,
                     (struct finding){
                         SEVERITY_NOTE, "kafka_lag",
                         arena_printf(all->arena, "%lld records wait in Kafka.", (long long)lag),
                         .advice = "If this lasts, add capacity. Kafka removes records at the "
                                   "end of their retention, even unread ones.",
                         .effect_of = ROLE_STOPS_ALL | ROLE_OUTAGE});
}

void findings_of_intake(struct findings *all)
{
    for (struct json_iter it = json_iter(json_get(all->status, "paused_sources")); json_next(&it);)
        check_paused(all, it.value);
    for (struct json_iter it = json_iter(json_get(all->facts, "expired_records")); json_next(&it);)
        check_expired(all, it.value);
    for (struct json_iter it = json_iter(json_get(all->status, "sources")); json_next(&it);)
        check_source(all, it.value);
    check_lag(all);
}
