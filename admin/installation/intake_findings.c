// Findings about records that the pods do not read from Kafka.
#include "admin/installation/findings_int.h"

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

static void check_paused(struct findings *all, const struct json_value *paused)
{
    const char *message =
        arena_printf(all->arena, "Source %s needs %s, so the events of topic %s wait in Kafka.",
                     text_of(paused, "source"), text_of(paused, "needs"), text_of(paused, "topic"));
    const char *advice =
        span_eq_text(value_text(paused, "needs"), "start_time")
            ? "Set start_time to the time of the first event that should start a run, or to "
              "1970-01-01T00:00:00Z for all events."
            : "Set connect_types = all to get such values as text, such as 12.30, or "
              "connect_types = none if the task decodes them. Task IDs that contain one differ "
              "between the two.";
    findings_add(all, (struct finding){SEVERITY_ERROR, "source_paused", message,
                                       .cause = text_of(paused, "cause"), .advice = advice});
}

void findings_of_intake(struct findings *all)
{
    for (struct json_iter it = json_iter(json_get(all->status, "paused_sources")); json_next(&it);)
        check_paused(all, it.value);
    for (struct json_iter it = json_iter(json_get(all->facts, "expired_records")); json_next(&it);)
        check_expired(all, it.value);
}
