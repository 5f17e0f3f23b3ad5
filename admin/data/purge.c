// holdfast purge: plans a batch, archives it, deletes it, and repeats.
#include <unistd.h>

#include "admin/data/archive_int.h"
#include "admin/query_int.h"
#include "admin/retention.h"
#include "fence/calls/retention.h"
#include "fence/streams/erase.h"

static const char *const reasons[] = {"active",  "unsettled", "recent",  "rule",
                                      "related", "signals",   "stopped", "state"};

struct purge {
    struct admin *admin;
    struct purge_request request;
    int archive_fd;     // -1: no archive
    struct text before; // the cutoff, fixed by the first batch
    struct text cursor; // empty before the first batch and after the last
    int64_t planned, deleted, kept[COUNT_OF(reasons)]; // runs
    bool streams_remain; // Redis has failed; another try could delay each batch by its timeout
};

static int64_t count_of(const struct json_value *object, const char *key)
{
    int64_t n;
    return json_integer(json_get(object, key), &n) ? n : 0;
}

static bool archive_ok(struct purge *p, const char *error)
{
    if (error != NULL)
        admin_fail(p->admin, OUTCOME_INVALID,
                   "correct this or choose another file; no run was deleted without being archived",
                   "cannot write the archive %s: %s", p->request.archive, error);
    return error == NULL;
}

static bool apply(struct purge *p, const struct json_value *plan)
{
    struct admin_reply reply = admin_query(p->admin, &purge_apply, plan);
    if (reply.error != NULL)
        return false;
    struct span closed = value_text(reply.value, "gate_closed");
    if (!span_is_null(closed)) {
        admin_fail(p->admin, OUTCOME_GATE_CLOSED,
                   "run holdfast gate status and follow docs/operations/failover.md",
                   "cannot purge while the failover gate is closed: %s", closed.p);
        return false;
    }
    p->deleted += count_of(reply.value, "runs");
    if (!p->streams_remain)
        p->streams_remain = !stream_erase(p->admin->cfg, json_get(reply.value, "run_ids"), false);
    return true;
}

// Archives and deletes as many chains of the plan as one export returns, and advances *done.
static bool archive_and_apply(struct purge *p, const struct json_value *plan, size_t *done)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct document_in in = {
        {json_write(value_with_integer(arena, plan, "skip", (int64_t)*done), arena)}};
    struct export_row *rows;
    size_t n;
    if (!admin_call(p->admin, &purge_export, &in, NULL, arena, &rows, &n))
        return false;
    struct text lines CLEANUP(text_free) = TEXT_EMPTY;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *part = json_new_object(b), *chains = json_new_array(b),
                     *digests = json_new_object(b);
    for (size_t i = 0; i < n; i++) {
        text_add_span(&lines, rows[i].lines);
        json_push(b, chains, json_new_text(b, rows[i].chain));
        json_put(b, digests, rows[i].chain, json_new_text(b, rows[i].digest));
    }
    json_put_text(b, part, "before", text_span(&p->before));
    json_put_node(b, part, "chains", chains);
    json_put_node(b, part, "digests", digests);
    *done += n;
    return archive_ok(p, archive_append(p->archive_fd, text_span(&lines))) &&
           apply(p, json_seal(b, part));
}

static bool purge_batch(struct purge *p, const struct json_value *query)
{
    struct admin *a = p->admin;
    if (p->cursor.n > 0) {
        query = value_with_text(a->arena, NULL, "before", text_span(&p->before));
        query = value_with_text(a->arena, query, "cursor", text_span(&p->cursor));
    }
    struct admin_reply plan = admin_query(a, &purge_plan, query);
    if (plan.error != NULL)
        return false;
    text_reset(&p->before);
    text_add_span(&p->before, value_text(plan.value, "before"));
    text_reset(&p->cursor);
    text_add_span(&p->cursor, value_text(plan.value, "cursor"));
    p->planned += count_of(plan.value, "runs");
    for (size_t i = 0; i < COUNT_OF(reasons); i++)
        p->kept[i] += count_of(json_get(plan.value, "kept"), reasons[i]);

    if (p->request.dry_run)
        return true;
    if (p->archive_fd < 0)
        return apply(p, plan.value);
    for (size_t done = 0; done < json_count(json_get(plan.value, "chains"));)
        if (!archive_and_apply(p, plan.value, &done))
            return false;
    return true;
}

static const struct json_value *totals(const struct purge *p)
{
    int64_t runs = p->request.dry_run ? p->planned : p->deleted;
    struct json_builder *b = json_builder_new(p->admin->arena);
    struct json_node *root = json_new_object(b), *kept = json_new_object(b);
    for (size_t i = 0; i < COUNT_OF(reasons); i++)
        json_put_integer(b, kept, reasons[i], p->kept[i]);
    json_put_integer(b, kept, "busy", p->planned - runs);
    json_put_bool(b, root, "dry_run", p->request.dry_run);
    json_put_text(b, root, "before", text_span(&p->before));
    json_put_integer(b, root, "runs", runs);
    json_put_node(b, root, "kept", kept);
    if (!p->request.dry_run)
        json_put_text(b, root, "streams",
                      span_of(admin_streams_word(p->admin, !p->streams_remain)));
    return json_seal(b, root);
}

static struct admin_reply purge_all(struct purge *p, const struct json_value *query)
{
    struct admin *a = p->admin;
    // Batches use a scratch arena, so memory does not grow with the number of runs.
    struct arena *outer = a->arena, *scratch CLEANUP(arena_drop) = arena_new();
    a->arena = scratch;
    bool ok;
    do {
        arena_reset(scratch);
        ok = purge_batch(p, query);
        if (ok && a->on_item != NULL)
            a->on_item(a->opaque, totals(p), SPAN_NULL);
    } while (ok && p->cursor.n > 0);
    a->arena = outer;
    if (ok)
        return admin_value_reply(a, OUTCOME_OK, totals(p));
    const char *fix = a->failure.fix != NULL ? arena_printf(outer, "%s", a->failure.fix) : NULL;
    const char *progress =
        p->deleted > 0 ? arena_printf(outer, " (after deleting %lld runs)", (long long)p->deleted)
                       : "";
    return admin_fail(a, a->failure.outcome, fix, "%s%s", a->failure.error, progress);
}

static void purge_end(struct purge *p)
{
    if (p->archive_fd >= 0)
        close(p->archive_fd);
    text_free(&p->before);
    text_free(&p->cursor);
}

struct admin_reply admin_purge(struct admin *a, struct admin_actor who,
                               struct purge_request request)
{
    struct purge p CLEANUP(purge_end) = {.admin = a, .request = request, .archive_fd = -1};
    const struct json_value *query =
        value_with_text(a->arena, NULL, "older_than", span_of(request.older_than));
    if (!admin_connect(a))
        return a->failure;
    if (request.dry_run)
        return purge_all(&p, query);
    if (request.archive != NULL && !archive_ok(&p, archive_open(request.archive, &p.archive_fd)))
        return a->failure;
    if (!admin_audit_begin(a, who, "purge",
                           value_with_text(a->arena, query, "archive", span_of(request.archive))))
        return a->failure;
    return admin_audit_end(a, purge_all(&p, query));
}
