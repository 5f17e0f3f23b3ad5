// holdfast limit show|list|set|remove
#include <stdlib.h>
#include <string.h>

#include "admin/limits.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/pager.h"

enum { VALUE_DIGITS = 16 };

// NULL after a usage error.
static const struct json_value *read_options(struct invocation *inv, const char *const *names,
                                             size_t n, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    const struct json_value *query = json_seal(b, json_new_object(b));
    for (size_t i = 0; i < n; i++) {
        if (!invocation_once(inv, names[i]))
            return NULL;
        const char *value = invocation_value(inv, names[i]);
        if (value != NULL)
            query = value_with_text(arena, query, names[i], span_of(value));
    }
    return query;
}

static const struct json_value *read_target(struct invocation *inv, struct arena *arena)
{
    static const char *const names[] = {"tool", "handler", "tenant", "key"};
    return read_options(inv, names, COUNT_OF(names), arena);
}

// For example "key_budget of refund is 500 for one key of tenant acme".
static void print_override_line(const struct json_value *item, struct arena *arena)
{
    printf("%s of %s is %lld for ", field_text(item, "kind"), field_line(item, "name", arena),
           field_integer(item, "value"));
    if (*field_text(item, "tenant_id") == '\0')
        fputs("all tenants", stdout);
    else
        printf("%stenant %s", *field_text(item, "key_id") != '\0' ? "one key of " : "",
               field_line(item, "tenant_id", arena));
    if (*field_text(item, "until") != '\0')
        printf(", until %.19s (UTC)", field_text(item, "until"));
    putchar('\n');
}

static void print_override(const struct invocation *inv, const struct json_value *item, long index)
{
    (void)inv;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    printf("%s%s\n  ", index > 0 ? "\n" : "", field_text(item, "id"));
    print_override_line(item, arena);
    printf("  set %.19s (UTC) by %s: %s\n", field_text(item, "set_at"),
           field_line(item, "set_by", arena), field_line(item, "reason", arena));
}

static void print_limit(const struct json_value *item, struct arena *arena)
{
    const struct json_value *override = json_get(item, "override");
    printf("%s: %lld", field_text(item, "kind"), field_integer(item, "limit"));
    if (json_is(json_get(item, "used"), JSON_NUMBER))
        printf(", %.16g used, %.16g left\n", json_number(json_get(item, "used")),
               json_number(json_get(item, "remaining")));
    else
        printf(" for each value of %s; add --key to see what is left\n",
               field_line(item, "key_by", arena));
    printf("  declared  %lld", field_integer(item, "declared"));
    if (json_get(item, "period_ms") != NULL)
        printf(" in any %lld s", field_integer(item, "period_ms") / 1000);
    if (*field_text(item, "declared_by") != '\0')
        printf(", by %s", field_line(item, "declared_by", arena));
    putchar('\n');
    if (!json_is(override, JSON_OBJECT))
        return;
    fputs("  override  ", stdout);
    print_override_line(override, arena);
    if (*field_text(override, "reason") != '\0')
        printf("  reason    %s\n", field_line(override, "reason", arena));
}

int command_limit_show(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *query = read_target(inv, a.arena);
    if (query == NULL)
        return EXIT_CANNOT_RUN;
    struct admin_reply reply = admin_limits(&a, query);
    if (reply.error == NULL && json_count(json_get(reply.value, "items")) == 0) {
        say_error(NULL, json_get(query, "tool") != NULL ? "the tool has no budget"
                                                        : "the handler has no key_concurrency");
        return EXIT_HOLDS_NOT;
    }
    if (reply.error == NULL && !invocation_flag(inv, "json")) {
        printf("tenant %s\n", field_line(reply.value, "tenant_id", a.arena));
        for (struct json_iter it = json_iter(json_get(reply.value, "items")); json_next(&it);)
            print_limit(it.value, a.arena);
    }
    return session_finish(inv, reply, NULL);
}

int command_limit_list(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *filter = read_target(inv, a.arena);
    if (filter == NULL)
        return EXIT_CANNOT_RUN;
    return pager_list_oldest(inv, &a, admin_overrides, filter, print_override,
                             "there is no override");
}

// `option` is the one that only this command has.
static const struct json_value *read_request(struct invocation *inv, const char *option,
                                             struct arena *arena)
{
    const char *const names[] = {"tool", "handler", "tenant", "key", option};
    const struct json_value *request = read_options(inv, names, COUNT_OF(names), arena);
    return request != NULL && invocation_flag(inv, "total")
               ? value_with_true(arena, request, "total")
               : request;
}

static int finish(const struct invocation *inv, struct admin_reply reply, const char *prefix,
                  struct arena *arena)
{
    if (reply.error == NULL && !invocation_flag(inv, "json")) {
        fputs(prefix, stdout);
        print_override_line(json_get(reply.value, "override"), arena);
        if (*field_text(reply.value, "replaced") != '\0')
            printf("  instead of %s\n", field_line(reply.value, "replaced", arena));
    }
    if (*field_text(reply.value, "warning") != '\0')
        say_error(NULL, "warning: %s; check the spelling",
                  field_line(reply.value, "warning", arena));
    return session_finish(inv, reply, NULL);
}

int command_limit_set(struct invocation *inv)
{
    const char *value = invocation_argument(inv, 0);
    size_t digits = strspn(value, "0123456789");
    if (digits == 0 || digits > VALUE_DIGITS || value[digits] != '\0')
        return say_usage(inv, "VALUE must be a whole number of at most 16 digits");
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *request = read_request(inv, "until", a.arena);
    if (request == NULL)
        return EXIT_CANNOT_RUN;
    request = value_with_integer(a.arena, request, "value", strtoll(value, NULL, 10));
    return finish(inv, admin_set_override(&a, request), "", a.arena);
}

int command_limit_remove(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *request = read_request(inv, "id", a.arena);
    if (request == NULL)
        return EXIT_CANNOT_RUN;
    return finish(inv, admin_remove_override(&a, request), "removed: ", a.arena);
}
