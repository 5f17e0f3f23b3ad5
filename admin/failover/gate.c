// Reads, closes and opens the failover gate.
#include "admin/query_int.h"

struct admin_reply admin_gate_status(struct admin *a)
{
    struct fence_gate *g;
    if (!admin_call(a, &read_gate, NULL, NULL, a->arena, &g, NULL))
        return a->failure;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *o = json_new_object(b);
    json_put_bool(b, o, "open", g->open);
    json_put_text(b, o, "reason", g->reason);
    json_put_text(b, o, "mode", g->mode);
    // Beyond 2^53: as text, so that every reader sees all of its digits.
    json_put_text(b, o, "system_identifier",
                  span_of(arena_printf(a->arena, "%lld", (long long)g->system_identifier)));
    json_put_text(b, o, "known_system",
                  span_of(arena_printf(a->arena, "%lld", (long long)g->known_system)));
    json_put_integer(b, o, "timeline", g->timeline);
    json_put_integer(b, o, "known_timeline", g->known_timeline);
    json_put_text(b, o, "changed_by", g->changed_by);
    admin_put_time(b, o, "changed_at", g->changed_at);
    admin_put_time(b, o, "sendable_until", g->sendable_until);
    return admin_reply(g->open ? OUTCOME_OK : OUTCOME_GATE_CLOSED, b, o, SPAN_NULL);
}

static struct admin_reply close_gate(struct admin *a, const struct gate_in *in)
{
    struct gate_close_row *g;
    if (!admin_call(a, &write_gate_close, in, NULL, a->arena, &g, NULL))
        return a->failure;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "outcome", span_of(outcome_word(g->outcome)));
    admin_put_time(b, o, "sendable_until", g->sendable_until);
    return admin_reply(OUTCOME_OK, b, o, SPAN_NULL);
}

static struct admin_reply open_gate(struct admin *a, const struct gate_in *in)
{
    struct gate_open_row *g;
    if (!admin_call(a, &write_gate_open, in, NULL, a->arena, &g, NULL))
        return a->failure;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "outcome", span_of(outcome_word(g->outcome)));
    json_put_integer(b, o, "epochs_raised", g->epochs_raised);
    json_put_integer(b, o, "operations_doubted", g->operations_doubted);
    return admin_reply(g->outcome, b, o, g->reason);
}

static bool audit_gate(struct admin *a, const char *action, const struct gate_in *in)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *flags = json_new_object(b);
    json_put_bool(b, flags, "restored", in->restored);
    json_put_bool(b, flags, "nothing_lost", in->nothing_lost);
    json_put_bool(b, flags, "pods_ended", in->pods_ended);
    json_put_bool(b, flags, "set_back", in->set_back);
    return admin_audit_begin(a, a->actor, action, admin_audit_target(a, NULL, json_seal(b, flags)));
}

struct admin_reply admin_gate_close(struct admin *a, const struct gate_in *in)
{
    return audit_gate(a, "closeGate", in) ? admin_audit_end(a, close_gate(a, in)) : a->failure;
}

struct admin_reply admin_gate_open(struct admin *a, const struct gate_in *in)
{
    return audit_gate(a, "openGate", in) ? admin_audit_end(a, open_gate(a, in)) : a->failure;
}
