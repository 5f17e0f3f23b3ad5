// Decides about every operation first, then applies the decisions.
#include "admin/operations/unknown_int.h"

#include "admin/repair.h"
#include "schemas/codec/canon.h"
#include "schemas/codec/json_ref.h"

enum { MAX_OPERATIONS = 10000, MAX_CONDITIONS = 16, QUOTED_BYTES = 100 };

struct row_condition {
    struct span column, value;
    const char *verdict;
};

struct resolution {
    struct admin *admin;
    struct arena *scratch; // reset for each row
    const struct json_value *request;
    const char *verdict; // of every operation that matches, or NULL
    struct span file, fields[MAX_MATCH_FIELDS];
    // The columns to match, then the other required ones.
    struct span columns[MAX_MATCH_FIELDS + MAX_CONDITIONS + 1];
    size_t n_fields, n_columns;
    struct row_condition conditions[MAX_CONDITIONS];
    size_t n_conditions;
    struct statement statement;
    size_t other_rows, identifier;
    struct candidate *candidates;
    size_t n;
};

static bool refuse(struct resolution *r, const char *problem)
{
    admin_fail(r->admin, OUTCOME_INVALID, NULL, "%s", problem);
    return false;
}

// Splits "LEFT=RIGHT". Without "=", both are the whole text.
static bool split(struct span text, struct span *ret_left, struct span *ret_right)
{
    size_t at = strcspn(text.p, "=");
    *ret_left = statement_trim((struct span){text.p, at});
    *ret_right = at < text.n ? statement_trim(span_of(text.p + at + 1)) : *ret_left;
    return at < text.n;
}

static bool read_fields(struct resolution *r)
{
    const struct json_value *match = json_get(r->request, "match");
    if (json_count(match) == 0 || json_count(match) > MAX_MATCH_FIELDS)
        return refuse(r, "a statement needs 1 to 8 fields to match, such as key=Reference");
    for (struct json_iter it = json_iter(match); json_next(&it); r->n_fields++) {
        struct span *field = &r->fields[r->n_fields];
        split(json_text(it.value), field, &r->columns[r->n_columns++]);
        if (!span_starts_with(*field, SPAN_LIT("/")) && !span_eq_text(*field, "key") &&
            !span_eq_text(*field, "remote_id") && !span_eq_text(*field, "operation_id") &&
            !span_eq_text(*field, "task_id"))
            return refuse(r, "match takes FIELD=COLUMN, where FIELD is key, remote_id, "
                             "operation_id, task_id, or a request field such as /order_id");
    }
    if (!span_is_null(value_text(r->request, "remote_id_column")))
        r->columns[r->n_columns++] = value_text(r->request, "remote_id_column");
    return true;
}

static bool read_conditions(struct resolution *r, const char *name, const char *verdict)
{
    for (struct json_iter it = json_iter(json_get(r->request, name)); json_next(&it);) {
        struct row_condition c = {.verdict = verdict};
        if (r->n_conditions == MAX_CONDITIONS || !split(json_text(it.value), &c.column, &c.value))
            return refuse(r, "give at most 16 conditions of the form COLUMN=VALUE");
        r->conditions[r->n_conditions++] = c;
        r->columns[r->n_columns++] = c.column;
    }
    return true;
}

static bool read_request(struct resolution *r)
{
    static const char *const for_statements[] = {"match", "succeeded_if", "failed_if",
                                                 "remote_id_column"};
    const struct json_value *request = r->request;
    bool absent_failed = json_bool(json_get(request, "absent_failed"));
    r->verdict = value_text(request, "verdict").p;
    if (span_is_null(r->file)) {
        bool misplaced = absent_failed;
        for (size_t i = 0; i < COUNT_OF(for_statements); i++)
            misplaced |= json_get(request, for_statements[i]) != NULL;
        if (misplaced)
            return refuse(r, "matching, conditions and absence apply only to a statement");
    } else if (span_eq_text(span_of(r->verdict), "not_sent")) {
        return refuse(r, "a statement cannot show that a call was not sent; select them by filter");
    } else if (r->file.n > STATEMENT_MAX_BYTES) {
        return refuse(r, "the statement exceeds 16 MiB; split it");
    } else if (!read_fields(r) || !read_conditions(r, "succeeded_if", "succeeded") ||
               !read_conditions(r, "failed_if", "failed")) {
        return false;
    }
    if ((r->verdict != NULL) == (r->n_conditions > 0))
        return refuse(r,
                      "give either one verdict (succeeded, failed or not sent) for all matches, or "
                      "conditions on a statement's rows (succeeded if, failed if)");
    if (absent_failed && json_get(json_get(request, "filter"), "tool") == NULL)
        return refuse(r, "absence proves something only about one provider: filter by tool");
    if ((span_eq_text(span_of(r->verdict), "succeeded") ||
         json_count(json_get(request, "succeeded_if")) > 0) &&
        json_get(request, "result") == NULL)
        return refuse(r, "a success needs the result that the runs receive: null, a value, or "
                         "cells of the row as in {\"id\": {\"$ref\": \"/COLUMN\"}}");
    return true;
}

static bool add_candidate(void *opaque, const struct unknown_op *op)
{
    static const char *const kept[] = {"operation_id", "tenant_id", "task_id", "revision"};
    struct resolution *r = opaque;
    if (r->n == MAX_OPERATIONS)
        return refuse(r, "more than 10,000 operations match; narrow the filter");
    struct candidate *c = &r->candidates[r->n++];
    struct json_builder *b = json_builder_new(r->admin->arena);
    struct json_node *summary = json_new_object(b);
    for (size_t i = 0; i < COUNT_OF(kept); i++)
        json_put_copy(b, summary, kept[i], json_get(op->row, kept[i]));
    struct span warning = value_text(op->row, "not_sent_warning");
    if (warning.n > 0 && span_eq_text(span_of(r->verdict), "not_sent"))
        json_put_text(b, summary, "warning", warning);
    c->summary = json_seal(b, summary);
    for (size_t i = 0; i < r->n_fields; i++) {
        struct span field = r->fields[i];
        const struct json_value *value = field.p[0] == '/' ? json_pointer(op->request, field, NULL)
                                                           : json_get_span(op->row, field);
        c->values[i] = json_seal(b, span_eq_text(field, "key") ? json_new_text(b, op->key)
                                                               : json_new_copy(b, value));
    }
    return true;
}

static struct statement_column *column_of(struct resolution *r, struct span name)
{
    return statement_column(&r->statement, name, r->admin->arena);
}

static struct span cell_of(struct resolution *r, const struct statement_row *row, struct span name)
{
    return statement_cell_text(&r->statement, row, column_of(r, name), r->scratch);
}

static struct span shortened(struct span cell, struct arena *arena)
{
    return value_utf8(arena, (struct span){cell.p, cell.n < QUOTED_BYTES ? cell.n : QUOTED_BYTES});
}

static void leave_unknown(struct candidate *c, const char *note)
{
    c->match = MATCH_AMBIGUOUS;
    c->verdict = NULL;
    c->remote_id = SPAN_NULL;
    c->note = note;
}

// Makes the candidate ambiguous if `damage` is set.
static void note_damage(struct resolution *r, struct candidate *c, struct span column,
                        const char *damage)
{
    if (damage != NULL)
        leave_unknown(c, arena_printf(r->admin->arena, "%.*s \"%s\" %s", SPAN_ARG(column),
                                      shortened(cell_of(r, c->row, column), r->scratch).p, damage));
}

// Whether a spreadsheet turns the code `value` into `cell`, as it does 00 into 0.
static bool lost_zeros(struct span cell, struct span value)
{
    while (value.n > cell.n && value.p[0] == '0')
        value = (struct span){value.p + 1, value.n - 1};
    return span_eq(cell, value) && statement_has_shape(cell, SHAPE_NUMBER);
}

// Sets the verdict, or makes the candidate ambiguous.
static void apply_conditions(struct resolution *r, struct candidate *c)
{
    const char *possible = NULL;
    bool conflict = false;
    for (const struct row_condition *k = r->conditions; k < r->conditions + r->n_conditions; k++) {
        struct span cell = cell_of(r, c->row, k->column);
        bool met = statement_same_value(cell, k->value);
        const char *damage = met ? NULL : statement_damage(cell);
        if (met && statement_row_ends_before(&r->statement, c->row, column_of(r, k->column)))
            damage = "is missing, because the row ends early";
        note_damage(r, c, k->column, damage);
        if (damage != NULL)
            return;
        if (!met && !lost_zeros(cell, k->value))
            continue;
        conflict |= possible != NULL && strcmp(possible, k->verdict) != 0;
        possible = k->verdict;
        if (met)
            c->verdict = k->verdict;
    }
    struct span column = r->conditions[0].column;
    if (conflict)
        leave_unknown(c, "the row meets conditions for success and for failure");
    else if (c->verdict == NULL)
        leave_unknown(c, arena_printf(r->admin->arena, "the row meets no condition: %.*s is \"%s\"",
                                      SPAN_ARG(column),
                                      shortened(cell_of(r, c->row, column), r->scratch).p));
}

struct row_source {
    struct resolution *resolution;
    struct candidate *candidate;
    struct json_builder *b;
};

static struct json_node *fill_cell(void *opaque, const struct json_value *ref, struct span place,
                                   struct json_ref_fault *ret_fault)
{
    const struct row_source *source = opaque;
    struct resolution *r = source->resolution;
    const struct statement_row *row = source->candidate->row;
    struct statement_column *column = column_of(r, value_text(ref, "$ref"));
    const struct json_value *cell =
        row != NULL ? statement_cell(&r->statement, row, column, r->scratch) : NULL;
    bool as_json = span_eq_text(value_text(ref, "as"), "json");
    if (cell != NULL)
        note_damage(r, source->candidate, column->name,
                    statement_copy_damage(&r->statement, row, column, as_json ? USE_JSON : USE_TEXT,
                                          r->scratch));
    struct json_error error;
    const char *problem = NULL;
    if (json_count(ref) != 1U + as_json)
        problem = "may have only \"as\": \"json\" beside $ref";
    else if (cell == NULL)
        problem = "is not a column of the row";
    else if (as_json && source->candidate->verdict != NULL &&
             !json_parse(statement_text(cell, r->scratch), NULL, r->scratch, &cell, &error))
        problem =
            arena_printf(r->scratch, "is not valid JSON in line %zu", source->candidate->row->line);
    if (problem == NULL)
        return json_new_copy(source->b, cell);
    *ret_fault = (struct json_ref_fault){
        place, span_of(arena_printf(r->scratch, "%s %s", column->name.p, problem))};
    return NULL;
}

static bool build_result(struct resolution *r, struct candidate *c)
{
    struct arena *arena = r->admin->arena;
    struct row_source source = {r, c, json_builder_new(r->scratch)};
    struct json_ref_fault fault = {0};
    struct json_node *result = json_ref_fill(source.b, json_get(r->request, "result"), SPAN_LIT(""),
                                             fill_cell, &source, r->scratch, &fault);
    struct span id = value_text(c->summary, "operation_id");
    if (result == NULL)
        return refuse(r, arena_printf(arena, "cannot build the result of %s: %.*s", id.p,
                                      SPAN_ARG(fault.detail)));
    if (c->verdict == NULL) // a cell is damaged
        return true;
    c->result = arena_dup(arena, canon_write(json_seal(source.b, result), r->scratch));
    const char *warning;
    if (admin_result_fits(r->admin, id, c->result, c->remote_id, &warning)) {
        if (warning != NULL && json_get(c->summary, "warning") == NULL)
            c->summary = value_with_text(arena, c->summary, "warning", span_of(warning));
        return true;
    }
    struct admin_reply failure = r->admin->failure;
    admin_fail(r->admin, failure.outcome, failure.fix, "%s: %s; nothing was done", id.p,
               failure.error);
    return false;
}

static void read_remote_id(struct resolution *r, struct candidate *c, struct span column)
{
    struct span id = cell_of(r, c->row, column);
    if (id.n == 0 && strcmp(c->verdict, "failed") == 0)
        return;
    c->remote_id = id.n > 0 ? arena_dup(r->admin->arena, id) : SPAN_NULL;
    note_damage(
        r, c, column,
        statement_copy_damage(&r->statement, c->row, column_of(r, column), USE_ID, r->scratch));
}

static bool decide(struct resolution *r, struct candidate *c)
{
    arena_reset(r->scratch);
    if (c->match == MATCH_ABSENT && json_bool(json_get(r->request, "absent_failed")))
        c->verdict = "failed";
    if (c->match != MATCH_FOUND)
        return true;
    c->verdict = r->verdict;
    if (c->row != NULL && c->row->n_cells > r->statement.n_header && r->statement.has_regular_row)
        leave_unknown(c, "the row has more cells than the header, so they may be shifted");
    else if (c->row != NULL && r->n_conditions > 0)
        apply_conditions(r, c);
    struct span column = value_text(r->request, "remote_id_column");
    if (c->row != NULL && c->verdict != NULL && !span_is_null(column))
        read_remote_id(r, c, column);
    return !span_eq_text(span_of(c->verdict), "succeeded") || build_result(r, c);
}

// Whether a row has any outcome. A line with a total has none.
static bool has_status(struct resolution *r, const struct statement_row *row)
{
    for (size_t i = 0; i < r->n_conditions; i++)
        if (cell_of(r, row, r->conditions[i].column).n > 0)
            return true;
    return false;
}

static bool is_matched(const struct resolution *r, const struct statement_row *row)
{
    for (size_t i = 0; i < r->n; i++)
        if (r->candidates[i].row == row && r->candidates[i].match == MATCH_FOUND)
            return true;
    return false;
}

// A row that identifies no call could belong to any absent one, unless it shows a failure.
static bool check_unidentified_rows(struct resolution *r)
{
    struct span column = r->columns[r->identifier];
    for (size_t i = 0; i < r->statement.n; i++, arena_reset(r->scratch)) {
        struct candidate probe = {.row = &r->statement.rows[i], .verdict = r->verdict};
        struct span id = cell_of(r, probe.row, column);
        const char *damage =
            statement_has_shape(id, SHAPE_MARKUP) ? "has markup" : statement_damage(id);
        if (statement_has_shape(id, SHAPE_PLACEHOLDER) && !is_matched(r, probe.row))
            id.n = 0;
        if (id.n > 0 && damage == NULL)
            continue;
        if (r->n_conditions > 0)
            apply_conditions(r, &probe);
        if (probe.verdict != NULL ? strcmp(probe.verdict, "failed") == 0
                                  : damage == NULL && !has_status(r, probe.row))
            continue;
        const char *problem =
            damage != NULL
                ? arena_printf(r->scratch, "has a \"%.*s\" that %s", SPAN_ARG(column), damage)
                : arena_printf(r->scratch, "shows %s without \"%.*s\"",
                               probe.verdict != NULL ? "a success" : "an open outcome",
                               SPAN_ARG(column));
        return refuse(r, arena_printf(r->admin->arena,
                                      "absence proves nothing while line %zu %s; complete or "
                                      "remove that row",
                                      probe.row->line, problem));
    }
    return true;
}

static bool read_statement(struct resolution *r)
{
    struct arena *arena = r->admin->arena;
    const char *problem = statement_read(r->file, r->columns, r->n_columns, arena, &r->statement);
    return problem == NULL ||
           refuse(r, arena_printf(arena, "cannot read the statement: %s", problem));
}

static bool plan(struct resolution *r)
{
    struct admin *a = r->admin;
    if (!read_request(r) || (!span_is_null(r->file) && !read_statement(r)))
        return false;
    r->candidates = arena_array(a->arena, MAX_OPERATIONS, sizeof *r->candidates);
    if (!unknown_each(a, json_get(r->request, "filter"), add_candidate, r) ||
        (r->n_fields > 0 && !statement_match(a, &r->statement, r->columns, r->n_fields,
                                             r->candidates, r->n, &r->other_rows, &r->identifier)))
        return false;
    bool any_row = r->n == 0;
    for (size_t i = 0; i < r->n; i++) {
        any_row |= r->candidates[i].row != NULL;
        if (!decide(r, &r->candidates[i]))
            return false;
    }
    if (!json_bool(json_get(r->request, "absent_failed")))
        return true;
    if (r->statement.irregular != NULL)
        return refuse(r, arena_printf(a->arena,
                                      "absence proves nothing while %s; correct that line, or "
                                      "remove it if it is a title or a total",
                                      r->statement.irregular));
    return any_row ? check_unidentified_rows(r)
                   : refuse(r, "no row matches any operation, so the file or the column may be "
                               "wrong; if all of them did fail, resolve them by filter instead");
}

// A failure includes the revision, because a call that was sent again may have succeeded since.
static struct span plan_code(const struct resolution *r)
{
    struct text all CLEANUP(text_free) = TEXT_EMPTY;
    for (const struct candidate *c = r->candidates; c < r->candidates + r->n; c++)
        if (c->verdict != NULL)
            text_addf(&all, "%s %s %.0f %.*s %.*s\n", value_text(c->summary, "operation_id").p,
                      c->verdict,
                      span_is_null(c->result) ? json_number(json_get(c->summary, "revision")) : 0,
                      SPAN_ARG(c->result), SPAN_ARG(c->remote_id));
    return admin_preview_code(text_span(&all), r->admin->arena);
}

static struct admin_reply resolve(struct resolution *r, const struct candidate *c,
                                  struct span file_digest)
{
    struct admin *a = r->admin;
    const char *seen = value_text(r->request, "evidence").p;
    if (c->row != NULL)
        seen = arena_printf(a->arena, "%s (line %zu of %s)", seen, c->row->line, file_digest.p);
    else if (c->match == MATCH_ABSENT)
        seen = arena_printf(a->arena, "%s (absent from %s)", seen, file_digest.p);
    const struct op_act act = {
        .operation_id = value_text(c->summary, "operation_id"),
        .revision = (int64_t)json_number(json_get(c->summary, "revision")),
        .verdict = span_of(strcmp(c->verdict, "failed") == 0 ? "failed_final" : c->verdict),
        .who = span_of(a->actor.by),
        .why = span_of(a->actor.reason),
        .remote_id = c->remote_id,
        .result = {c->result}};
    return admin_op_decide(a, &op_resolve, act, seen);
}

static struct json_node *item_of(struct json_builder *b, const struct candidate *c,
                                 struct admin_reply done, struct arena *arena)
{
    static const char *const words[] = {
        [MATCH_FOUND] = "matched", [MATCH_AMBIGUOUS] = "ambiguous", [MATCH_ABSENT] = "absent"};
    struct json_node *item = json_new_copy(b, c->summary);
    const struct json_value *result = NULL;
    struct json_error problem;
    json_put_text(b, item, "match", span_of(words[c->match]));
    json_put_node(b, item, "line",
                  c->row != NULL ? json_new_integer(b, (int64_t)c->row->line) : json_new_null(b));
    json_put_text(b, item, "verdict", span_of(c->verdict));
    if (!span_is_null(c->result) && json_parse(c->result, NULL, arena, &result, &problem))
        json_put_copy(b, item, "result", result);
    struct span detail =
        done.error != NULL ? span_of(done.error) : value_text(done.value, "detail");
    json_put_text(b, item, "note", value_utf8(arena, c->note != NULL ? span_of(c->note) : detail));
    json_put_text(b, item, "outcome",
                  done.error != NULL ? span_of(outcome_word(done.outcome))
                                     : value_text(done.value, "outcome"));
    return item;
}

static struct admin_reply apply(struct resolution *r, bool dry_run)
{
    struct admin *a = r->admin;
    struct span file_digest = span_is_null(r->file) ? SPAN_NULL : digest_span(r->file, a->arena);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *reply = json_new_object(b), *items = json_new_array(b);
    int64_t matches[MATCH_ABSENT + 1] = {0}, decided = 0;
    for (const struct candidate *c = r->candidates; c < r->candidates + r->n; c++) {
        struct admin_reply done = {0};
        matches[c->match]++;
        decided += c->verdict != NULL;
        if (c->verdict != NULL && !dry_run) {
            done = resolve(r, c, file_digest);
            enum outcome_class class = outcome_class(done.outcome);
            if (done.error != NULL && class != CLASS_REFUSED)
                return admin_fail(a, done.outcome, "repeat the request for the others",
                                  "%s; %lld operations were resolved before", done.error,
                                  (long long)a->audit.applied);
            a->audit.applied += class == CLASS_DONE;
            a->audit.refused += class != CLASS_DONE;
        }
        json_push(b, items, item_of(b, c, done, a->arena));
    }
    json_put_bool(b, reply, "dry_run", dry_run);
    json_put_text(b, reply, "code", plan_code(r));
    json_put_integer(b, reply, "matched", matches[MATCH_FOUND]);
    json_put_integer(b, reply, "ambiguous", matches[MATCH_AMBIGUOUS]);
    json_put_integer(b, reply, "absent", matches[MATCH_ABSENT]);
    json_put_integer(b, reply, "other_rows", (int64_t)r->other_rows);
    json_put_integer(b, reply, "decided", decided);
    json_put_integer(b, reply, "applied", dry_run ? 0 : a->audit.applied);
    json_put_integer(b, reply, "refused", dry_run ? 0 : a->audit.refused);
    json_put_node(b, reply, "items", items);
    return admin_reply(OUTCOME_OK, b, reply, SPAN_NULL);
}

struct admin_reply admin_bulk_resolve(struct admin *a, const struct json_value *request,
                                      struct span statement)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct resolution r = {.admin = a, .scratch = scratch, .request = request, .file = statement};
    bool dry_run = json_bool(json_get(request, "dry_run"));
    if (!dry_run && value_text(request, "evidence").n == 0)
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "evidence is required: describe what you checked, and where");
    if (!plan(&r))
        return a->failure;
    if (dry_run)
        return apply(&r, true);
    struct span expected = value_text(request, "expect");
    if (!span_is_null(expected) && !span_eq(expected, plan_code(&r)))
        return admin_fail(a, OUTCOME_STALE, "repeat the dry run",
                          "the decisions differ from those of the dry run; nothing was done");
    if (!admin_audit_begin(a, a->actor, "bulkResolve", admin_audit_target(a, NULL, request)))
        return a->failure;
    return admin_audit_end(a, apply(&r, false));
}
