// holdfast mailbox list, replay and set-aside
#include "admin/actions.h"
#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/session.h"

enum { LIST_LIMIT = 50, LIST_LIMIT_MAX = 1000 };

static void print_signal(const struct json_value *signal, struct arena *arena)
{
    printf("%.19s  task %s of tenant %s  %s, id %s: ", field_text(signal, "at"),
           field_line(signal, "task_id", arena), field_line(signal, "tenant_id", arena),
           field_line(signal, "name", arena), field_line(signal, "signal_id", arena));
    if (*field_text(signal, "reason") != '\0')
        printf("set aside (%s)\n", field_text(signal, "reason"));
    else if (*field_text(signal, "consumed_by") != '\0')
        printf("consumed by %srun %s\n",
               json_bool(json_get(signal, "run_failed")) ? "failed or cancelled " : "",
               field_text(signal, "consumed_by"));
    else
        puts("waiting");
    if (json_get(signal, "payload") != NULL)
        printf("    payload %s\n", json_write(json_get(signal, "payload"), arena).p);
}

int command_mailbox_list(struct invocation *inv)
{
    static const char *const filters[] = {"tenant", "name", "state", "run", "cursor"};
    struct admin a CLEANUP(admin_close) = {0};
    long limit = LIST_LIMIT;
    if (!invocation_integer(inv, "limit", 1, LIST_LIMIT_MAX, &limit) ||
        !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    bool json = invocation_flag(inv, "json");
    struct json_builder *b = json_builder_new(a.arena);
    struct json_node *query = json_new_object(b);
    json_put_integer(b, query, "limit", limit);
    json_put_text(b, query, "task", span_of(invocation_argument(inv, 0)));
    for (size_t i = 0; i < COUNT_OF(filters); i++)
        json_put_text(b, query, filters[i], span_of(invocation_value(inv, filters[i])));
    struct admin_reply reply = admin_signals(&a, json_seal(b, query));
    if (reply.error != NULL)
        return session_finish(inv, reply, NULL);
    const struct json_value *items = json_get(reply.value, "items");
    for (struct json_iter it = json_iter(items); json_next(&it);) {
        if (json)
            session_print_item(NULL, it.value, SPAN_NULL);
        else
            print_signal(it.value, a.arena);
    }
    if (json_count(items) == 0 && !json)
        puts("no signal matches");
    if (*field_text(reply.value, "next_cursor") != '\0')
        say_error(NULL, "note: there are more; continue with --cursor %s",
                  field_text(reply.value, "next_cursor"));
    return EXIT_HOLDS;
}

static void print_moved(const struct admin_reply *reply, const char *verb)
{
    if (reply->outcome != OUTCOME_OK) {
        printf("%s: %s\n", outcome_word(reply->outcome), field_text(reply->value, "detail"));
        return;
    }
    printf("%s %lld signal(s)", verb, field_integer(reply->value, "moved"));
    print_field("; the task's active run is ", reply->value, "run_id");
    puts(json_bool(json_get(reply->value, "more")) ? "; there are more, so run this again" : "");
    if (*field_text(reply->value, "detail") != '\0') {
        print_safely(stdout, field_text(reply->value, "detail"));
        putchar('\n');
    }
}

static void print_replayed(const struct admin_reply *reply)
{
    print_moved(reply, "replayed");
}

static void print_set_aside(const struct admin_reply *reply)
{
    print_moved(reply, "set aside");
}

static int move(struct invocation *inv, bool replay)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct json_builder *b = json_builder_new(a.arena);
    struct json_node *request = json_new_object(b), *ids = json_new_array(b);
    json_put_text(b, request, "tenant_id", span_of(invocation_value(inv, "tenant")));
    json_put_text(b, request, "task_id", span_of(invocation_argument(inv, 0)));
    if (replay)
        json_put_text(b, request, "run_id", span_of(invocation_value(inv, "run")));
    for (size_t i = 1; invocation_argument(inv, i) != NULL; i++)
        json_push(b, ids, json_new_text(b, span_of(invocation_argument(inv, i))));
    json_put_node(b, request, "signal_ids", ids);
    return session_finish(inv,
                          admin_move_signals(&a, session_actor(inv), replay, json_seal(b, request)),
                          replay ? print_replayed : print_set_aside);
}

int command_mailbox_replay(struct invocation *inv)
{
    return move(inv, true);
}

int command_mailbox_set_aside(struct invocation *inv)
{
    return move(inv, false);
}
