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

void findings_of_intake(struct findings *all)
{
    for (struct json_iter it = json_iter(json_get(all->facts, "expired_records")); json_next(&it);)
        check_expired(all, it.value);
}
