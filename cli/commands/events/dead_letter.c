// holdfast dlq show and dlq replay.
#include <errno.h>

#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/filter.h"
#include "cli/session.h"
#include "schemas/messages/message.h"

static void print_letter(const struct admin_reply *reply)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (struct json_iter it = json_iter(reply->value); json_next(&it);) {
        if (json_kind(it.value) == JSON_NULL)
            continue;
        printf("%-19s ", it.key.p);
        print_safely(stdout, json_is(it.value, JSON_STRING) ? json_text(it.value).p
                                                            : json_write(it.value, arena).p);
        putchar('\n');
    }
}

int command_dlq_show(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES | CONFIG_NEEDS_KAFKA, &a))
        return EXIT_CANNOT_RUN;
    return session_finish(inv, admin_dead_letter(&a, span_of(invocation_argument(inv, 0)), true),
                          print_letter);
}

static bool read_record(const char *path, struct arena *arena, const struct json_value **ret)
{
    FILE *in = strcmp(path, "-") == 0 ? stdin : fopen(path, "rb");
    if (in == NULL) {
        say_error(NULL, "%s: %s", path, strerror(errno));
        return false;
    }
    char *bytes = arena_alloc(arena, MESSAGE_MAX_BYTES + 1);
    size_t n = fread(bytes, 1, MESSAGE_MAX_BYTES + 1, in);
    fclose(in);
    const struct json_limits limits = {.max_bytes = MESSAGE_MAX_BYTES};
    struct json_error problem;
    if (json_parse((struct span){bytes, n}, &limits, arena, ret, &problem))
        return true;
    say_error("--record takes a file with one JSON object", "%s: %s", path, problem.detail.p);
    return false;
}

static void print_replay(const struct admin_reply *r)
{
    const char *detail = field_text(r->value, "detail");
    if (r->outcome == OUTCOME_WAITING)
        detail = "sent, but not applied yet";
    else if (r->outcome == OUTCOME_DUPLICATE)
        detail = "this request was already applied";
    printf("%s: ", outcome_word(r->outcome));
    print_safely(stdout, *detail != '\0' ? detail : outcome_sentence(r->outcome));
    print_field("; run ", r->value, "run_id");
    putchar('\n');
}

struct id_list {
    struct json_builder *b;
    struct json_node *ids;
};

static void add_id(void *opaque, const struct json_value *letter, struct span note)
{
    (void)note;
    struct id_list *list = opaque;
    json_push(list->b, list->ids, json_new_copy(list->b, json_get(letter, "id")));
}

// The arguments, or else the IDs that the filters select. NULL: an error was printed.
static const struct json_value *ids_to_replay(struct invocation *inv, struct admin *a)
{
    enum { MAX_LETTERS = 1000000 };
    struct id_list list = {.b = json_builder_new(a->arena)};
    list.ids = json_new_array(list.b);
    for (size_t i = 0; i < invocation_count(inv); i++)
        json_push(list.b, list.ids, json_new_text(list.b, span_of(invocation_argument(inv, i))));
    if (invocation_count(inv) > 0)
        return json_seal(list.b, list.ids);
    long limit = MAX_LETTERS;
    const struct json_value *filter = filter_read(inv, a);
    if (filter == NULL || !invocation_integer(inv, "limit", 1, MAX_LETTERS, &limit))
        return NULL;
    a->on_item = add_id;
    a->opaque = &list;
    struct admin_reply reply = admin_dlq_list(a, filter, (size_t)limit);
    a->on_item = NULL;
    a->opaque = NULL;
    if (reply.error != NULL) {
        (void)session_finish(inv, reply, NULL);
        return NULL;
    }
    const struct json_value *ids = json_seal(list.b, list.ids);
    (void)fprintf(stderr, "replaying %zu of %lld matching dead letters\n", json_count(ids),
                  field_integer(reply.value, "total"));
    return ids;
}

int command_dlq_replay(struct invocation *inv)
{
    const char *path = invocation_value(inv, "record");
    const char *search = invocation_value(inv, "search");
    bool filtered = search != NULL || invocation_value(inv, "since") != NULL ||
                    invocation_value(inv, "limit") != NULL;
    if (filtered == (invocation_count(inv) > 0))
        return say_usage(inv, "give either IDs, or the filters --search, --since and --limit");
    if (search != NULL && *search == '\0')
        return say_usage(inv, "--search is empty, which would select every dead letter");
    if (path != NULL && invocation_count(inv) != 1)
        return say_usage(inv, "--record applies to one dead letter only");
    struct admin a CLEANUP(admin_close) = {0};
    const struct json_value *corrected = NULL;
    if (!session_has_reason(inv) ||
        !session_begin(inv, CONFIG_NEEDS_POSTGRES | CONFIG_NEEDS_KAFKA, &a) ||
        (path != NULL && !read_record(path, a.arena, &corrected)))
        return EXIT_CANNOT_RUN;
    const struct json_value *ids = ids_to_replay(inv, &a);
    int worst = ids != NULL ? EXIT_HOLDS : EXIT_CANNOT_RUN;
    for (struct json_iter it = json_iter(ids); json_next(&it);) {
        struct span id = json_text(it.value);
        struct admin_reply reply = admin_replay(&a, id, corrected);
        if (reply.error == NULL && reply.note.n > 0)
            say_error(NULL, "warning: %s: %s", id.p, reply.note.p);
        if (reply.error != NULL)
            reply.error = arena_printf(a.arena, "%s: %s", id.p, reply.error);
        else if (invocation_flag(inv, "json"))
            reply = admin_value_reply(&a, reply.outcome,
                                      value_with_text(a.arena, reply.value, "id", id));
        else
            printf("%s  ", id.p);
        int code = session_finish(inv, reply, print_replay);
        worst = code > worst ? code : worst;
    }
    return worst;
}
