// Logs refused logins and requests.
#include "console/api/api_int.h"

#include "base/clock.h"
#include "base/log.h"

// Anybody can cause a refusal, so they must not be able to fill the database.
enum { ENTRIES_PER_MINUTE = 20 };

bool api_refuse(struct api_call *call, unsigned status, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    call->refusal = arena_vprintf(call->arena, format, args);
    va_end(args);
    return api_problem(call, status, status == 401 ? "unauthorized" : "forbidden", "%s",
                       call->refusal);
}

static bool may_store(struct api_refusals *refusals)
{
    int64_t minute = clock_mono_us() / (60 * CLOCK_SECOND);
    if (atomic_exchange(&refusals->minute, minute) != minute)
        atomic_store(&refusals->stored, 0);
    return atomic_fetch_add(&refusals->stored, 1) < ENTRIES_PER_MINUTE;
}

void api_log_refusal(struct api_call *call, struct api_refusals *refusals,
                     struct api_sessions *operators)
{
    const char *address = http_server_client(call->request, call->arena);
    struct span forwarded = span_of(http_server_header(call->request, "X-Forwarded-For"));
    if (forwarded.n > API_MAX_NAME)
        forwarded = (struct span){forwarded.p + forwarded.n - API_MAX_NAME, API_MAX_NAME};
    struct span route = value_text(call->operation, "operationId");
    log_event(LOG_WARN, "api.refused", LOG_TEXT("by", call->who.by), LOG_TEXT("address", address),
              LOG_SPAN("forwarded_for", forwarded), LOG_SPAN("route", route),
              LOG_TEXT("detail", call->refusal));
    if (!may_store(refusals))
        return;
    const struct json_value *target =
        value_with_text(call->arena, NULL, "address", span_of(address));
    if (!span_is_null(forwarded))
        target = value_with_text(call->arena, target, "forwarded_for", forwarded);
    struct admin *admin = api_sessions_acquire(operators, call);
    if (admin == NULL)
        return;
    struct admin_actor who = {call->who.via, call->who.by, call->refusal};
    if (admin_audit_begin(admin, who, span_is_null(route) ? "login" : route.p, target))
        admin_audit_end(admin, (struct admin_reply){.outcome = OUTCOME_NOT_ALLOWED});
    api_sessions_release(operators, admin);
}
