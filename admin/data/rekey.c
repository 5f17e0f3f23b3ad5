// holdfast rekey: what is stored is sealed anew with the key in force, a page at a time.
#include "fence/calls/rekey.h"
#include "admin/query_int.h"

#include "schemas/protect/seal_text.h"

enum { PAGE_ROWS = 200, PAGE_BYTES = 8 << 20, TRIES = 20 };

struct rekey {
    const struct config *cfg;
    struct admin *admin;
    struct seal *seal;
    struct arena *arena; // of one page
    bool plain;
    int64_t seen, replaced, left; // rows
    struct text why;              // of the first that was left
};

// Values that become signals come before "signal", because their ciphertext is copied.
static const char *const parts[] = {"upload",
                                    "waiting_signal_record",
                                    "keyed_event_record",
                                    "signal_record",
                                    "start_input", // before "input", likewise
                                    "start_record",
                                    "kafka_record",
                                    "input",
                                    "output",
                                    "failure",
                                    "checkpoint",
                                    "request",
                                    "result",
                                    "evidence",
                                    "waiting_payload",
                                    "waiting_record",
                                    "keyed_event",
                                    "signal",
                                    "event",
                                    "journal",
                                    "schedule",
                                    "reason"};

static bool is_document(const char *part)
{
    return strcmp(part, "evidence") == 0 || strcmp(part, "event") == 0;
}

// Takes and returns a JSON string.
static enum seal_result reseal_reason(struct rekey *r, struct span json, struct span *ret,
                                      struct span *ret_why)
{
    struct opened_texts opened = seal_open_texts(r->seal, json, SEAL_TEXT_JSON, r->arena);
    const struct json_value *reason;
    struct json_error error;
    if (opened.left > 0 || !json_parse(opened.text, NULL, r->arena, &reason, &error)) {
        *ret_why = SPAN_LIT("a reason cannot be decrypted with the declared keys");
        return SEAL_NO_KEY;
    }
    struct span sealed = seal_text(r->seal, json_text(reason), r->arena);
    *ret = span_of(arena_printf(r->arena, "\"%.*s\"", SPAN_ARG(sealed)));
    return SEAL_OPENED;
}

// The value sealed anew; what cannot be opened stays as it is.
static enum seal_result reseal(struct rekey *r, const char *part, const struct sealed_page_row *row,
                               struct span *ret, struct span *ret_why)
{
    if (strcmp(part, "reason") == 0)
        return reseal_reason(r, row->value.text, ret, ret_why);
    if (is_document(part)) {
        struct seal_scope scope = {0};
        *(strcmp(part, "event") == 0 ? &scope.run : &scope.operation) = row->place;
        return seal_document(r->seal, SEAL_ACT_RESEAL, row->value.text, &scope, r->arena, ret,
                             ret_why);
    }
    return seal_again(r->seal, row->value.text, row->place, r->arena, ret, ret_why);
}

static void leave(struct rekey *r, struct span why)
{
    if (r->left++ == 0)
        text_add_span(&r->why, why);
}

static bool replace(struct rekey *r, const char *part, const struct sealed_value *items, size_t n,
                    int64_t *ret_stale)
{
    const struct sealed_part_in in = {span_of(part)};
    const struct db_group group = {.items = items, .n = n};
    struct sealed_replaced_row *rows;
    size_t rows_n;
    for (int tries = 1;
         !admin_call(r->admin, &sealed_replace, &in, &group, r->arena, &rows, &rows_n); tries++)
        if (tries == TRIES || r->admin->failure.outcome != OUTCOME_DB_RETRY)
            return false;
    for (size_t i = 0; i < rows_n; i++)
        *(rows[i].outcome == OUTCOME_REPLACED ? &r->replaced : ret_stale) += 1;
    return true;
}

// One page from `after` on. *ret_n: rows of the page; a page of which something
// changed meanwhile is to be read again.
static bool page(struct rekey *r, const char *part, struct span after, size_t *ret_n,
                 struct span *ret_last, bool *ret_again)
{
    const struct sealed_page_in in = {.part = span_of(part),
                                      .after = after,
                                      .limit = PAGE_ROWS,
                                      .bytes = PAGE_BYTES,
                                      .key = span_of(r->cfg->encryption.write_key),
                                      .plain = r->plain};
    struct sealed_page_row *rows;
    if (!admin_call(r->admin, &sealed_values, &in, NULL, r->arena, &rows, ret_n))
        return false;
    struct sealed_value *items = arena_array(r->arena, *ret_n + 1, sizeof *items);
    size_t n = 0;
    for (size_t i = 0; i < *ret_n; i++) {
        struct span why, value;
        if (span_is_null(rows[i].value.text))
            continue;
        if (reseal(r, part, &rows[i], &value, &why) == SEAL_OPENED)
            items[n++] = (struct sealed_value){rows[i].id, rows[i].mark, {value}};
        else
            leave(r, why);
    }
    int64_t stale = 0;
    if (n > 0 && !replace(r, part, items, n, &stale))
        return false;
    *ret_again = stale > 0;
    *ret_last = *ret_n > 0 ? rows[*ret_n - 1].id : SPAN_NULL;
    return true;
}

static bool rekey_part(struct rekey *r, const char *part)
{
    struct text after CLEANUP(text_free) = TEXT_EMPTY;
    int64_t before = r->replaced, left_before = r->left;
    for (size_t n = PAGE_ROWS; n > 0;) {
        struct span last;
        bool again = false;
        arena_reset(r->arena);
        struct span from = after.n == 0 ? SPAN_NULL : text_span(&after);
        int64_t left = r->left;
        if (!page(r, part, from, &n, &last, &again))
            return false;
        if (again) {
            r->left = left;
            n = PAGE_ROWS;
            continue;
        }
        r->seen += (int64_t)n;
        text_reset(&after);
        if (n > 0)
            text_add_span(&after, last);
    }
    struct json_builder *b = json_builder_new(r->arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "part", span_of(part));
    json_put_integer(b, o, "replaced", r->replaced - before);
    json_put_integer(b, o, "left", r->left - left_before);
    admin_emit(r->admin, b, o, SPAN_NULL);
    return true;
}

// How many rows each key still seals.
static struct admin_reply count_keys(struct rekey *r)
{
    struct sealed_key_row *rows;
    size_t n;
    arena_reset(r->arena);
    if (!admin_call(r->admin, &sealed_keys, NULL, NULL, r->arena, &rows, &n))
        return r->admin->failure;
    struct json_builder *b = json_builder_new(r->admin->arena);
    struct json_node *root = json_new_object(b), *list = json_new_array(b);
    for (size_t i = 0; i < n; i++) {
        struct json_node *o = json_new_object(b);
        json_put_text(b, o, "key", rows[i].key);
        json_put_text(b, o, "part", rows[i].part);
        json_put_integer(b, o, "rows", rows[i].count);
        json_push(b, list, o);
    }
    json_put_integer(b, root, "seen", r->seen);
    json_put_integer(b, root, "replaced", r->replaced);
    json_put_integer(b, root, "left", r->left);
    json_put_text(b, root, "why", r->why.n == 0 ? SPAN_NULL : text_span(&r->why));
    json_put_node(b, root, "keys", list);
    return admin_reply(r->left > 0 ? OUTCOME_CHECK_FAILED : OUTCOME_OK, b, root, SPAN_NULL);
}

static void rekey_end(struct rekey *r)
{
    arena_drop(&r->arena);
    seal_drop(&r->seal);
    text_free(&r->why);
}

struct admin_reply admin_rekey(struct admin *a, bool plain, bool count)
{
    struct rekey r CLEANUP(rekey_end) = {
        .cfg = a->cfg, .admin = a, .seal = seal_new(a->cfg), .arena = arena_new(), .plain = plain};
    if (!count && !seal_is_on(r.seal))
        return admin_fail(a, OUTCOME_INVALID,
                          "set encryption.write_key to the name of a section [key.NAME]",
                          "no encryption key is configured for writing");
    if (count)
        return count_keys(&r);
    if (!admin_audit_begin(a, a->actor, "rekey",
                           plain ? value_with_true(a->arena, NULL, "plain") : NULL))
        return a->failure;
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        if (!rekey_part(&r, parts[i]))
            return admin_audit_end(a, a->failure);
    return admin_audit_end(a, count_keys(&r));
}
