// holdfast service list|move|release
#include "admin/services.h"
#include "cli/commands.h"
#include "cli/session.h"

static void print_names(const char *label, const struct json_value *names)
{
    for (struct json_iter it = json_iter(names); json_next(&it);)
        printf("%s%.*s", it.index == 0 ? label : ", ", SPAN_ARG(json_text(it.value)));
}

static void print_services(const struct admin_reply *reply)
{
    const struct json_value *items = json_get(reply->value, "items");
    if (json_count(items) == 0)
        puts("No service has connected.");
    for (struct json_iter it = json_iter(items); json_next(&it);) {
        printf("%s: %s, %lld due or in progress", field_text(it.value, "name"),
               json_bool(json_get(it.value, "connected")) ? "connected" : "no workers",
               field_integer(it.value, "work"));
        print_names("\n  tasks  ", json_get(it.value, "handlers"));
        print_names("\n  tools  ", json_get(it.value, "tools"));
        putchar('\n');
    }
}

static void print_detail(const struct admin_reply *reply)
{
    if (reply->outcome == OUTCOME_OK)
        puts(field_text(reply->value, "detail"));
    else
        say_error("holdfast service list", "%s", field_text(reply->value, "detail"));
}

int command_service_list(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return session_finish(inv, admin_services(&a), print_services);
}

int command_service_move(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct span from = span_of(invocation_argument(inv, 0)),
                to = span_of(invocation_argument(inv, 1)),
                name = span_of(invocation_argument(inv, 2));
    return session_finish(inv, admin_move_names(&a, from, to, name), print_detail);
}

int command_service_release(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct span service = span_of(invocation_argument(inv, 0));
    return session_finish(inv, admin_release_service(&a, service), print_detail);
}
