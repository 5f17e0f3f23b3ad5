/* answer: reads the decision of an exec handler. What it does not know it refuses by name. */
#include "pool/handlers/answer_int.h"

#include "base/transit.h"
#include "pool/handlers/failure_notes_int.h"
#include "pool/handlers/signals_int.h"
#include "schemas/messages/message.h"

#define FIELDS_MAX 8
static const struct kind {
    struct span word;
    struct span fields[FIELDS_MAX]; /* besides those that fields_fit() lists */
    bool (*decide)(struct reading *r);
} kinds[] = {
    {{"continue", 8}, {{0}}, decide_continue},
    {{"plan", 4},
     {{"intents", 7}, {"operations", 10}, {"wait", 4}, {"ms", 2}, {"until", 5}, {"signals", 7}},
     decide_plan},
    {{"sleep", 5}, {{"ms", 2}, {"until", 5}}, decide_sleep},
    {{"wait_signal", 11}, {{"name", 4}, {"ms", 2}, {"until", 5}}, decide_wait_signal},
    {{"wait_event", 10}, {{"name", 4}, {"key", 3}, {"ms", 2}, {"until", 5}}, decide_wait_event},
    {{"succeed", 7}, {{"output", 6}}, decide_succeed},
    {{"continue_as_new", 15}, {{"input", 5}, {"failure", 7}}, decide_continue_as_new},
    {{"fail", 4},
     {{"failure", 7}, {"retry_after_ms", 14}, {"retry", 5}, {"incompatible", 12}},
     decide_fail},
    {{"reload", 6}, {{0}}, decide_reload},
};

static bool fields_fit(struct reading *r, const struct kind *kind)
{
    static const char *const common[] = {"decision", "checkpoint", "events",  "detach",
                                         "consume",  "journal",    "keep",    "publish",
                                         "listen",   "undos",      "withdraw", "progress",
                                         "cancel",   "replays"};
    struct span names[COUNT_OF(common) + FIELDS_MAX];
    size_t n = 0;
    for (; n < COUNT_OF(common); n++)
        names[n] = span_of(common[n]);
    for (size_t i = 0; i < FIELDS_MAX && !span_is_null(kind->fields[i]); i++)
        names[n++] = kind->fields[i];
    return known_fields(r, r->line, kind->word.p, names, n);
}

static bool read_decision(struct reading *r)
{
    struct span word = json_text(json_get(r->line, "decision"));
    struct span words[COUNT_OF(kinds)];
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        const struct kind *kind = &kinds[i];
        words[i] = kind->word;
        if (!span_eq(word, kind->word))
            continue;
        return fields_fit(r, kind) && read_checkpoint(r) && read_events(r) && read_journal(r) &&
               read_publications(r) && read_flag(r, r->line, "keep", &r->d->keep) &&
               read_flag(r, r->line, "replays", &r->d->replays) &&
               read_texts(r, "detach", &r->d->detach, &r->d->detach_n) && kind->decide(r) &&
               read_listen(r) && read_undos(r) && read_progress(r) &&
               read_intent_ids(r, "withdraw", &r->d->withdraw) &&
               read_intent_ids(r, "cancel", &r->d->cancel) &&
               signals_consume(r->session, optional(r->line, "consume"), r->arena, r->d, &r->why);
    }
    struct span near = span_is_null(word) ? SPAN_NULL : nearest_name(word, words, COUNT_OF(words));
    if (span_is_null(near))
        return refuse(r,
                      "\"%.*s\" is not a decision; use continue, plan, sleep, wait_signal, "
                      "wait_event, succeed, continue_as_new or fail",
                      SPAN_ARG(word));
    return refuse(r, "\"%.*s\" is not a decision; did you mean \"%.*s\"?", SPAN_ARG(word),
                  SPAN_ARG(near));
}

static bool check_size(struct reading *r, const char *what, struct span value, size_t limit)
{
    /* The allowance is for a child's options, and for encoders that write numbers differently. */
    return value.n <= limit + limit / 16 ||
           refuse(r, "%s exceeds %zu MiB; store it elsewhere and pass a reference", what,
                  limit >> 20);
}

static bool check_sizes(struct reading *r)
{
    for (size_t i = 0; i < r->d->intent_n; i++)
        if (!check_size(r, "a request", r->d->intents[i].body.text, VALUE_MAX_BYTES))
            return false;
    return check_size(r, "the checkpoint", r->d->checkpoint.text, CHECKPOINT_MAX_BYTES) &&
           check_size(r, "the output", r->d->output.text, VALUE_MAX_BYTES) &&
           check_size(r, "the input", r->d->successor.input, VALUE_MAX_BYTES);
}

bool answer_read(const struct pool *p, struct session *s, struct arena *arena, struct decision *ret,
                 struct span *ret_why)
{
    *ret = decision_empty("");
    struct reading r = {.pool = p, .session = s, .arena = arena, .d = ret, .listen = TEXT_EMPTY};
    struct json_error error;
    if (!json_parse(s->answer, NULL, arena, &r.line, &error)) {
        *ret_why = error.detail;
        return false;
    }
    bool fine = read_decision(&r) && check_sizes(&r);
    text_free(&r.listen);
    if (!fine) {
        *ret_why = r.why;
        return false;
    }
    failure_notes_add(s, ret, optional(r.line, "journal"), arena);
    return true;
}
