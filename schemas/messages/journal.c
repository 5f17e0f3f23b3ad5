#include "schemas/messages/journal.h"

#include <stdlib.h>
#include <string.h>

/* The ledger keeps an undo whose entry a retry has forgotten. */
struct forgotten_undo {
    struct span step; /* first, for compare() */
    struct span name;
    bool sent;
};

struct walk {
    struct arena *arena;
    struct journal_entry *entries;
    size_t n;
    struct forgotten_undo *undos; /* sorted by step when a run begins */
    size_t undo_n;
    struct span run;
    const struct json_value *reset;     /* the names of the run's last entry, if that is a reset */
    const struct json_value *requested; /* the run's rewind that has "undone" */
    const struct journal_entry *unguarded; /* the earliest patch that unguard() has forgotten */
    struct retry_stop stop;                /* until an operator names a step, or a run goes on */
    bool literal;                          /* resets mean what they say, as for an SDK */
};

static bool is_type(const struct json_value *entry, const char *type)
{
    return span_eq_text(json_text(json_get(entry, "type")), type);
}

static bool is_kind(const struct json_value *entry, const char *kind)
{
    return span_eq_text(json_text(json_get(entry, "kind")), kind);
}

static bool is_inheritable(const struct json_value *entry)
{
    return is_type(entry, "start") || is_type(entry, "done") || is_type(entry, "lost") ||
           is_type(entry, "fired");
}

static int compare(const void *left, const void *right)
{
    const struct span *a = left, *b = right;
    if (a->n != b->n)
        return a->n < b->n ? -1 : 1;
    return a->n == 0 ? 0 : memcmp(a->p, b->p, a->n);
}

struct names {
    struct span *v; /* sorted */
    size_t n;
};

static bool has(struct names names, struct span name)
{
    return bsearch(&name, names.v, names.n, sizeof(*names.v), compare) != NULL;
}

static struct names names_of(const struct json_value *array, struct arena *arena)
{
    struct names names = {arena_array(arena, json_count(array) + 1, sizeof(*names.v)), 0};
    for (struct json_iter it = json_iter(array); json_next(&it);)
        names.v[names.n++] = json_text(it.value);
    qsort(names.v, names.n, sizeof(*names.v), compare);
    return names;
}

static void forget(struct walk *w, struct names names)
{
    for (size_t i = 0; names.n > 0 && i < w->n; i++)
        w->entries[i].kept &= !has(names, w->entries[i].name);
}

/* An action that began before the step cannot depend on it, so it keeps its result. */
static void rewind_to(struct walk *w, struct names steps)
{
    struct names before = {arena_array(w->arena, w->n + 1, sizeof(*before.v)), 0};
    size_t i = 0;
    for (; i < w->n; i++) {
        if (!is_inheritable(w->entries[i].value))
            continue;
        if (has(steps, w->entries[i].name))
            break;
        before.v[before.n++] = w->entries[i].name;
    }
    qsort(before.v, before.n, sizeof(*before.v), compare);
    /* An undo that new code added can be far behind its work, and must not be registered twice. */
    for (struct journal_entry *e = w->entries + i; e < w->entries + w->n; e++) {
        e->rewound |=
            !has(before, e->name) &&
            !(is_kind(e->value, "undo") && has(before, json_text(json_get(e->value, "value"))));
        e->kept &= !e->rewound;
    }
}

struct span journal_flow_signal(const struct json_value *entry)
{
    bool is_wait = is_type(entry, "done") && is_kind(entry, "signal");
    return is_wait ? json_text(json_get(entry, "signal")) : SPAN_NULL;
}

/* Rewinds to the wait that received the nth signal of this name. */
static void rewind_to_signal(struct walk *w, struct span signal, int64_t nth)
{
    struct span repeated = span_of(arena_printf(w->arena, "$signal:%.*s#", SPAN_ARG(signal)));
    struct span first = {repeated.p, repeated.n - 1};
    for (struct journal_entry *e = w->entries; e < w->entries + w->n; e++)
        if (e->kept && is_type(e->value, "done") && json_get(e->value, "error") == NULL &&
            (span_eq(e->name, first) || span_starts_with(e->name, repeated) ||
             span_eq(journal_flow_signal(e->value), signal)) &&
            --nth == 0)
            rewind_to(w, (struct names){&e->name, 1});
}

/* The entry of an undo precedes its step. A step that executes again needs a new one. */
static void forget_undos_of_forgotten_steps(struct walk *w)
{
    struct names steps = {arena_array(w->arena, w->n + 1, sizeof(*steps.v)), 0};
    for (const struct journal_entry *e = w->entries; e < w->entries + w->n; e++)
        if (!e->kept && is_type(e->value, "done"))
            steps.v[steps.n++] = e->name;
    qsort(steps.v, steps.n, sizeof(*steps.v), compare);
    for (struct journal_entry *e = w->entries; e < w->entries + w->n; e++)
        if (is_kind(e->value, "undo") && has(steps, json_text(json_get(e->value, "value"))))
            e->kept = false;
}

/* Adds the steps of the named undos, which have been sent. An undo that new code registered during
 * a replay follows its step in the journal, and one that new code removed has no entry. */
static struct names with_undone_steps(struct walk *w, struct names names)
{
    struct names all = {arena_array(w->arena, names.n + w->n + 1, sizeof(*all.v)), names.n};
    memcpy(all.v, names.v, names.n * sizeof(*all.v));
    for (struct journal_entry *e = w->entries; e < w->entries + w->n; e++)
        if (is_kind(e->value, "undo") && has(names, e->name)) {
            all.v[all.n++] = json_text(json_get(e->value, "value"));
            e->sent = true;
        } else if (e->earlier_undo.n > 0 && has(names, e->earlier_undo)) {
            all.v[all.n++] = e->name;
        }
    for (size_t i = 0; i < w->undo_n; i++)
        w->undos[i].sent |= has(names, w->undos[i].name);
    qsort(all.v, all.n, sizeof(*all.v), compare);
    return all;
}

static bool is_success(const struct json_value *entry)
{
    return is_type(entry, "done") && json_get(entry, "error") == NULL;
}

bool journal_keeps_rollback(const struct journal_entry *entry)
{
    return entry->kept && is_success(entry->value) &&
           span_starts_with(entry->name, SPAN_LIT("holdfast.rollback:"));
}

/* Work that follows a rollback may replace what was undone. While such work stands, only what was
 * undone after that rollback is repeated. */
static void rewind_to_undone(struct walk *w)
{
    struct names undone =
        with_undone_steps(w, names_of(json_get(w->requested, "undone"), w->arena));
    struct names followed = names_of(json_get(w->requested, "followed"), w->arena);
    size_t request_end = 0, kept_end = 0;
    for (size_t i = 0; i < w->n; i++) {
        const struct journal_entry *e = &w->entries[i];
        if (journal_keeps_rollback(e))
            request_end = i + 1;
        if (is_success(e->value) &&
            (is_kind(e->value, "step") ? !has(undone, e->name) : has(followed, e->name)))
            kept_end = request_end;
    }
    for (struct journal_entry *e = w->entries + kept_end; e < w->entries + w->n; e++) {
        bool begins =
            is_type(e->value, "start") || (is_type(e->value, "done") && is_kind(e->value, "step"));
        if (begins && has(undone, e->name)) {
            rewind_to(w, (struct names){&e->name, 1});
            return;
        }
    }
}

/* Forgets the failures after which the function began nothing. An earlier failure stands, because
 * later actions may be the response to it. A step has no start, so its result counts as one. */
static void forget_last_failures(struct walk *w)
{
    struct names failed = {arena_array(w->arena, w->n + 1, sizeof(*failed.v)), 0};
    for (size_t i = w->n; i-- > 0;) {
        const struct json_value *entry = w->entries[i].value;
        if (is_type(entry, "response"))
            break;
        if (!is_inheritable(entry))
            continue;
        if (!is_type(entry, "done"))
            break;
        if (json_get(entry, "error") != NULL)
            failed.v[failed.n++] = w->entries[i].name;
        else if (is_kind(entry, "step"))
            break;
    }
    qsort(failed.v, failed.n, sizeof(*failed.v), compare);
    forget(w, failed);
}

/* Whether the patch at `at` leads directly to the action: no other result lies between them. */
static bool guards(const struct walk *w, size_t at, struct span action)
{
    if (span_eq(json_text(json_get(w->entries[at].value, "next")), action))
        return true;
    for (size_t i = at; i < w->n; i++) {
        if (span_eq(w->entries[i].name, action))
            return true;
        if (is_type(w->entries[i].value, "done"))
            break;
    }
    return false;
}

/* No build reached the action. If a patch leads to it, the code that had the patch is gone, so both
 * are forgotten. From then on, any later action may have been part of the patch. */
static void unguard(struct walk *w, struct span action)
{
    struct journal_entry *patch = NULL;
    size_t i = 0;
    for (; i < w->n; i++) {
        struct journal_entry *entry = &w->entries[i];
        if (entry->kept && span_starts_with(entry->name, SPAN_LIT("$patch:")) &&
            guards(w, i, action))
            patch = entry;
        if (entry->kept && span_eq(entry->name, action))
            break;
    }
    if (patch != NULL) {
        patch->kept = false;
        w->unguarded = w->unguarded != NULL && w->unguarded < patch ? w->unguarded : patch;
    }
    if (w->unguarded != NULL && w->unguarded < w->entries + i && i < w->n)
        forget(w, (struct names){&action, 1});
}

/* SDKs before 0.4.0 also reset a step with which the function responded to the failure. That may
 * have undone earlier work, so the failure has to stand. */
static bool resets_a_response(const struct walk *w, struct names names)
{
    for (size_t i = 0; names.n > 0 && i < w->n; i++) {
        const struct json_value *entry = w->entries[i].value;
        bool is_work = is_kind(entry, "step") && is_success(entry);
        if (is_work && has(names, w->entries[i].name))
            return true;
    }
    return false;
}

static void apply_reset(struct walk *w)
{
    struct names names = names_of(w->reset, w->arena);
    if (!w->literal && resets_a_response(w, names))
        forget_last_failures(w);
    else
        forget(w, names);
    w->reset = NULL;
}

/* A notice undoes and replaces nothing, so the failures that only notices followed are tried again.
 */
static void forget_reported_failures(struct walk *w, struct names notices)
{
    size_t cut = w->n;
    bool reported = false;
    for (size_t i = w->n; i-- > 0;) {
        const struct json_value *entry = w->entries[i].value;
        if (has(notices, w->entries[i].name))
            reported |= is_type(entry, "start");
        else if (is_type(entry, "done") && !is_success(entry))
            cut = reported ? i : cut;
        else if (is_type(entry, "response") || is_type(entry, "lost") || is_kind(entry, "step") ||
                 (is_type(entry, "start") && !is_kind(entry, "event") && !is_kind(entry, "value")))
            break;
    }
    struct names names = {arena_array(w->arena, w->n + 1, sizeof(*names.v)), 0};
    for (const struct journal_entry *e = w->entries + cut; e < w->entries + w->n; e++)
        if (is_inheritable(e->value) && !is_success(e->value))
            names.v[names.n++] = e->name;
    qsort(names.v, names.n, sizeof(*names.v), compare);
    forget(w, names);
}

/* A step has no request to compare, so it cannot be adopted once the work before it is repeated.
 * If its undo was not sent, executing it again doubles its effect. */
static void find_standing_step(struct walk *w, struct names failed_undos)
{
    struct names standing = {arena_array(w->arena, w->n + 1, sizeof(*standing.v)), 0};
    for (const struct journal_entry *e = w->entries; e < w->entries + w->n; e++)
        if (is_kind(e->value, "undo") && !e->kept && (!e->sent || has(failed_undos, e->name)))
            standing.v[standing.n++] = json_text(json_get(e->value, "value"));
    qsort(standing.v, standing.n, sizeof(*standing.v), compare);
    for (const struct journal_entry *e = w->entries; e < w->entries + w->n; e++)
        if (e->rewound && is_kind(e->value, "step") && is_success(e->value) &&
            has(standing, e->name)) {
            w->stop = (struct retry_stop){
                "step_not_undone", e->name,
                span_of(arena_printf(w->arena,
                                     "a plain retry stops here, because it would execute \"%.*s\" "
                                     "again, and that step was not undone. "
                                     "Retry --from \"%.*s\" to repeat it",
                                     SPAN_ARG(e->name), SPAN_ARG(e->name)))};
            return;
        }
}

static void collect_unsent_undos(struct walk *w)
{
    size_t n = 0;
    for (size_t i = 0; i < w->undo_n; i++)
        if (!w->undos[i].sent)
            w->undos[n++] = w->undos[i];
    for (const struct journal_entry *e = w->entries; e < w->entries + w->n; e++)
        if (!e->kept && !e->sent && is_kind(e->value, "undo"))
            w->undos[n++] =
                (struct forgotten_undo){json_text(json_get(e->value, "value")), e->name, false};
    w->undo_n = n;
    qsort(w->undos, n, sizeof(*w->undos), compare);
}

static void add_entry(struct walk *w, const struct json_value *value, struct span name)
{
    struct journal_entry *e = &w->entries[w->n++];
    *e = (struct journal_entry){.value = value, .name = name, .kept = is_inheritable(value)};
    if (w->undo_n > 0 && journal_keeps_rollback(e))
        w->undo_n = 0;
    const struct forgotten_undo *undo = bsearch(&name, w->undos, w->undo_n, sizeof(*undo), compare);
    if (undo != NULL && is_kind(value, "step"))
        e->earlier_undo = undo->name;
}

static void next_run(struct walk *w, struct span run)
{
    apply_reset(w);
    collect_unsent_undos(w);
    size_t kept = 0;
    for (size_t i = 0; i < w->n; i++)
        if (w->entries[i].kept)
            w->entries[kept++] = w->entries[i];
    w->n = kept;
    w->run = run;
    w->unguarded = NULL;
    w->requested = NULL;
}

/* True if the row ends with a rewind. */
static bool read_row(struct walk *w, const struct json_value *row)
{
    bool rewound = false;
    struct span run = json_text(json_get(row, "run_id"));
    if (!span_eq(run, w->run))
        next_run(w, run);
    for (struct json_iter it = json_iter(json_get(row, "entries")); json_next(&it);) {
        struct span name = json_text(json_get(it.value, "name"));
        rewound = is_type(it.value, "rewind");
        if (rewound) {
            apply_reset(w);
            rewind_to(w, with_undone_steps(w, names_of(json_get(it.value, "steps"), w->arena)));
            for (size_t i = 0; json_bool(json_get(it.value, "all")) && i < w->n; i++)
                w->entries[i].kept = false;
            int64_t nth = 0;
            if (json_integer(json_get(it.value, "nth"), &nth))
                rewind_to_signal(w, json_text(json_get(it.value, "signal")), nth);
            if (json_bool(json_get(it.value, "interrupted")))
                forget_last_failures(w);
            forget_reported_failures(w, names_of(json_get(it.value, "notices"), w->arena));
            if (json_is(json_get(it.value, "unguard"), JSON_STRING))
                unguard(w, json_text(json_get(it.value, "unguard")));
            if (json_get(it.value, "undone") != NULL)
                w->requested = it.value;
            rewind_to_undone(w); /* also if this rewind has forgotten a request */
            forget_undos_of_forgotten_steps(w);
            if (json_get(it.value, "standing") != NULL)
                find_standing_step(w, names_of(json_get(it.value, "standing_steps"), w->arena));
            if (json_bool(json_get(it.value, "chosen")))
                w->stop = (struct retry_stop){0};
        } else if (!span_is_null(name)) {
            w->stop = (struct retry_stop){0};
            add_entry(w, it.value, name);
        }
        w->reset = is_type(it.value, "reset") ? json_get(it.value, "names") : NULL;
    }
    return rewound;
}

static struct walk walk_for(const struct json_value *rows, struct arena *arena)
{
    size_t n = 1;
    for (struct json_iter it = json_iter(rows); json_next(&it);)
        n += json_count(json_get(it.value, "entries"));
    return (struct walk){.arena = arena,
                         .undos = arena_array(arena, n, sizeof(struct forgotten_undo)),
                         .entries = arena_array(arena, n, sizeof(struct journal_entry))};
}

struct journal_entry *journal_entries(const struct json_value *rows, struct span from,
                                      struct arena *arena, size_t *ret_n)
{
    struct walk w = walk_for(rows, arena);
    for (struct json_iter it = json_iter(rows); json_next(&it);)
        (void)read_row(&w, it.value);
    apply_reset(&w);
    if (!span_is_null(from))
        rewind_to(&w, (struct names){&from, 1});
    rewind_to_undone(&w);
    forget_undos_of_forgotten_steps(&w);
    *ret_n = w.n;
    return w.entries;
}

struct retry_stop journal_retry_stop(const struct json_value *rows, struct arena *arena)
{
    struct walk w = walk_for(rows, arena);
    for (struct json_iter it = json_iter(rows); json_next(&it);)
        (void)read_row(&w, it.value);
    return w.stop;
}

struct journal_entry *journal_sdk_entries(const struct json_value *rows, struct arena *arena,
                                          size_t *ret_n)
{
    struct walk w = walk_for(rows, arena);
    w.literal = true;
    for (struct json_iter it = json_iter(rows); json_next(&it);)
        (void)read_row(&w, it.value);
    apply_reset(&w);
    *ret_n = w.n;
    return w.entries;
}

struct json_node *journal_forgotten_undos(struct span rows, struct json_builder *b,
                                          struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *parsed;
    struct json_error error;
    if (span_is_null(rows) || !json_parse(rows, &limits, arena, &parsed, &error))
        return NULL;
    size_t n = 0;
    const struct journal_entry *entries = journal_sdk_entries(parsed, arena, &n);
    struct names kept = {arena_array(arena, n + 1, sizeof(*kept.v)), 0};
    for (size_t i = 0; i < n; i++)
        if (entries[i].kept)
            kept.v[kept.n++] = entries[i].name;
    qsort(kept.v, kept.n, sizeof(*kept.v), compare);
    struct json_node *forgotten = NULL;
    for (struct json_iter row = json_iter(parsed); json_next(&row);)
        for (struct json_iter it = json_iter(json_get(row.value, "entries")); json_next(&it);) {
            struct span name = json_text(json_get(it.value, "name"));
            if (!is_kind(it.value, "undo") || name.n == 0 || has(kept, name) ||
                has(kept, json_text(json_get(it.value, "value"))))
                continue;
            forgotten = forgotten != NULL ? forgotten : json_new_array(b);
            json_push(b, forgotten, json_new_text(b, name));
        }
    return forgotten;
}

/* The row's entries without a rewind, followed by a reset that names all forgotten actions. */
static struct json_node *reset_entries(const struct walk *w, const struct json_value *row,
                                       struct json_builder *b)
{
    struct json_node *entries = json_new_array(b), *reset = json_new_object(b);
    for (struct json_iter it = json_iter(json_get(row, "entries")); json_next(&it);)
        if (!is_type(it.value, "rewind"))
            json_push(b, entries, json_new_copy(b, it.value));
    struct json_node *names = json_new_array(b);
    for (size_t i = 0; i < w->n; i++)
        if (!w->entries[i].kept && is_inheritable(w->entries[i].value))
            json_push(b, names, json_new_text(b, w->entries[i].name));
    json_put_text(b, reset, "type", SPAN_LIT("reset"));
    json_put_node(b, reset, "names", names);
    json_push(b, entries, reset);
    return entries;
}

/* Whether the next row belongs to another run, or there is none. */
static bool ends_run(struct json_iter rows)
{
    struct span run = json_text(json_get(rows.value, "run_id"));
    return !json_next(&rows) || !span_eq(run, json_text(json_get(rows.value, "run_id")));
}

static bool mentions(struct span text, const char *word)
{
    return memmem(text.p, text.n, word, strlen(word)) != NULL;
}

bool journal_has_mark(struct span rows)
{
    return rows.n > 0 &&
           (mentions(rows, "\"type\": \"$flow\"") || mentions(rows, "\"type\":\"$flow\""));
}

struct span journal_for_sdk(struct span rows, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *parsed;
    struct json_error error;
    if (span_is_null(rows) || !(mentions(rows, "\"rewind\"") || mentions(rows, "\"reset\"")) ||
        !json_parse(rows, &limits, arena, &parsed, &error))
        return rows;
    struct walk w = walk_for(parsed, arena);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *result = json_new_array(b);
    for (struct json_iter it = json_iter(parsed); json_next(&it);) {
        struct json_node *row = json_new_copy(b, it.value);
        bool replaced = read_row(&w, it.value) && json_count(json_get(it.value, "entries")) == 1;
        if (resets_a_response(&w, names_of(w.reset, arena)) && ends_run(it)) {
            apply_reset(&w);
            replaced = true;
        }
        if (replaced)
            json_set(b, row, SPAN_LIT("entries"), reset_entries(&w, it.value, b));
        if (it.index + 1 == json_count(parsed) && w.stop.reason != NULL) {
            json_put_text(b, row, "stop_reason", span_of(w.stop.reason));
            json_put_text(b, row, "stop_detail", w.stop.detail);
        }
        json_push(b, result, row);
    }
    return json_build(b, result);
}

struct retry_stop journal_refusal(struct span rows, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *parsed;
    struct json_error error;
    struct retry_stop refusal = {0};
    if (!span_is_null(rows) && mentions(rows, "\"stop_reason\"") &&
        json_parse(rows, &limits, arena, &parsed, &error))
        for (struct json_iter it = json_iter(parsed); json_next(&it);)
            refusal = (struct retry_stop){.reason = json_text(json_get(it.value, "stop_reason")).p,
                                          .detail = json_text(json_get(it.value, "stop_detail"))};
    return refusal;
}
