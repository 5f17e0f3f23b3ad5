/* Reports the statistics that PostgreSQL refuses to show. Work goes on without them. */
#include "pool/statistics_access_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/text.h"
#include "fence/calls/documents.h"

enum { CHECK_INTERVAL_MS = 60000 };

void statistics_access_check(struct statistics_access *access, struct fence *fence,
                             struct arena *arena)
{
    if (access->reported || clock_mono_us() < access->next_us)
        return;
    access->next_us = clock_deadline_us(CHECK_INTERVAL_MS * CLOCK_MS);
    const struct json_value *reply = NULL;
    if (fence_document(fence, &query_refused_statistics, SPAN_LIT("{}"), arena, &reply) !=
        OUTCOME_OK)
        return;
    struct text views CLEANUP(text_free) = TEXT_EMPTY;
    for (struct json_iter it = json_iter(json_get(reply, "refused")); json_next(&it);)
        text_addf(&views, "%s%.*s", views.n > 0 ? ", " : "",
                  SPAN_ARG(json_text(json_get(it.value, "view"))));
    if (views.n == 0)
        return;
    access->reported = true;
    log_event(LOG_WARN, "pod.statistics_refused", LOG_TEXT("views", views.p),
              LOG_TEXT("detail", "work goes on without these views; holdfast doctor says what "
                                 "is missing and how to grant it"));
}
