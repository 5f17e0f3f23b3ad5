// holdfast rekey: what is stored is sealed anew with the key in force, a page at a time.
#include "fence/calls/rekey.h"
#include "cli/commands.h"
#include "cli/session.h"

#include "schemas/seal.h"

enum { PAGE_ROWS = 200, TRIES = 20 };

struct rekey {
    const struct config *cfg;
    struct db *db;
    struct seal *seal;
    struct arena *arena; // of one page
    bool plain;
    int64_t seen, replaced, left; // rows
    struct text why;              // of the first that was left
};

static const char *const parts[] = {"input",  "output",   "failure", "checkpoint", "request",
                                    "result", "evidence", "signal",  "event"};

static bool is_document(const char *part)
{
    return strcmp(part, "evidence") == 0 || strcmp(part, "event") == 0;
}

// The value sealed anew; what cannot be opened stays as it is.
static enum seal_result reseal(struct rekey *r, const char *part, const struct sealed_page_row *row,
                               struct span *ret, struct span *ret_why)
{
    struct span plain;
    if (is_document(part)) {
        struct seal_scope scope = {0};
        *(strcmp(part, "event") == 0 ? &scope.run : &scope.operation) = row->place;
        return seal_document(r->seal, SEAL_ACT_RESEAL, row->value.text, &scope, r->arena, ret,
                             ret_why);
    }
    enum seal_result result =
        seal_open(r->seal, row->value.text, row->place, r->arena, &plain, ret_why);
    if (result == SEAL_OPENED)
        *ret = seal_value(r->seal, plain, row->place, r->arena);
    return result;
}

static void leave(struct rekey *r, struct span why)
{
    if (r->left++ == 0)
        text_add_span(&r->why, why);
}

// False: printed why.
static bool replace(struct rekey *r, const char *part, const struct sealed_value *items, size_t n,
                    int64_t *ret_stale)
{
    const struct sealed_part_in in = {span_of(part)};
    const struct db_group group = {.items = items, .n = n};
    struct sealed_replaced_row *rows;
    size_t rows_n;
    enum outcome outcome = OUTCOME_DB_RETRY;
    for (int tries = 0; tries < TRIES && outcome == OUTCOME_DB_RETRY; tries++)
        outcome = db_call(r->db, &sealed_replace, &in, &group, r->arena, &rows, &rows_n);
    if (outcome != OUTCOME_OK) {
        session_db_error(r->db, outcome);
        return false;
    }
    for (size_t i = 0; i < rows_n; i++)
        *(rows[i].outcome == OUTCOME_REPLACED ? &r->replaced : ret_stale) += 1;
    return true;
}

// One page from `after` on. False: printed why. *ret_n: rows of the page; a page of which something
// changed meanwhile is to be read again.
static bool page(struct rekey *r, const char *part, struct span after, size_t *ret_n,
                 struct span *ret_last, bool *ret_again)
{
    const struct sealed_page_in in = {.part = span_of(part),
                                      .after = after,
                                      .limit = PAGE_ROWS,
                                      .key = span_of(r->cfg->encryption.write_key),
                                      .plain = r->plain};
    struct sealed_page_row *rows;
    enum outcome outcome = db_call(r->db, &sealed_values, &in, NULL, r->arena, &rows, ret_n);
    if (outcome != OUTCOME_OK) {
        session_db_error(r->db, outcome);
        return false;
    }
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

static bool rekey_part(struct rekey *r, const char *part, bool quiet)
{
    struct text after CLEANUP(text_free) = TEXT_EMPTY;
    int64_t before = r->replaced, left_before = r->left;
    for (size_t n = PAGE_ROWS; n == PAGE_ROWS;) {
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
        text_add_span(&after, last);
    }
    if (!quiet)
        printf("%-12s %lld sealed anew%s\n", part, (long long)(r->replaced - before),
               r->left > left_before ? ", some could not be opened" : "");
    return true;
}

// How many rows each key still seals. False: printed why.
static bool print_keys(struct rekey *r, bool json)
{
    struct sealed_key_row *rows;
    size_t n;
    arena_reset(r->arena);
    enum outcome outcome = db_call(r->db, &sealed_keys, NULL, NULL, r->arena, &rows, &n);
    if (outcome != OUTCOME_OK) {
        session_db_error(r->db, outcome);
        return false;
    }
    struct json_builder *b = json_builder_new(r->arena);
    struct json_node *root = json_new_object(b), *list = json_new_array(b);
    for (size_t i = 0; i < n; i++) {
        struct json_node *o = json_new_object(b);
        json_put_text(b, o, "key", rows[i].key);
        json_put_text(b, o, "part", rows[i].part);
        json_put_integer(b, o, "rows", rows[i].count);
        json_push(b, list, o);
        if (!json)
            printf("key %.*s seals %lld rows of %.*s\n", SPAN_ARG(rows[i].key),
                   (long long)rows[i].count, SPAN_ARG(rows[i].part));
    }
    for (size_t k = 0; k < r->cfg->n_keys && !json; k++) {
        bool used = false;
        for (size_t i = 0; i < n; i++)
            used |= span_eq_text(rows[i].key, r->cfg->keys[k].name);
        if (!used)
            printf("key %s seals nothing%s\n", r->cfg->keys[k].name,
                   strcmp(r->cfg->keys[k].name, r->cfg->encryption.write_key) == 0
                       ? ""
                       : ": its section may go once no pod writes with it");
    }
    if (json) {
        json_put_integer(b, root, "seen", r->seen);
        json_put_integer(b, root, "replaced", r->replaced);
        json_put_integer(b, root, "left", r->left);
        json_put_text(b, root, "why", r->why.n == 0 ? SPAN_NULL : text_span(&r->why));
        json_put_node(b, root, "keys", list);
        session_print_json(b, root);
    }
    return true;
}

static void rekey_end(struct rekey *r)
{
    arena_drop(&r->arena);
    seal_drop(&r->seal);
    session_db_drop(&r->db);
    text_free(&r->why);
}

int command_rekey(struct invocation *inv)
{
    struct config *cfg CLEANUP(config_drop) = session_config(inv, CONFIG_NEEDS_POSTGRES);
    if (cfg == NULL)
        return EXIT_CANNOT_RUN;
    struct rekey r CLEANUP(rekey_end) = {.cfg = cfg,
                                         .seal = seal_new(cfg),
                                         .arena = arena_new(),
                                         .plain = invocation_flag(inv, "plain")};
    bool json = invocation_flag(inv, "json"), count = invocation_flag(inv, "count");
    if (!count && !seal_is_on(r.seal)) {
        say_error("set encryption.write_key to the name of a section [key.NAME]",
                  "there is no key to seal with");
        return EXIT_CANNOT_RUN;
    }
    r.db = session_db(cfg, false);
    if (r.db == NULL)
        return EXIT_CANNOT_RUN;
    for (size_t i = 0; i < COUNT_OF(parts) && !count; i++)
        if (!rekey_part(&r, parts[i], json))
            return EXIT_CANNOT_RUN;
    if (!print_keys(&r, json))
        return EXIT_CANNOT_RUN;
    if (r.left > 0)
        say_error("declare the key that is named, or look at the row", "%lld rows were left: %.*s",
                  (long long)r.left, SPAN_ARG(text_span(&r.why)));
    return r.left > 0 ? EXIT_HOLDS_NOT : EXIT_HOLDS;
}
