// Remembers the occurrences of the events in problems.tbl.h.
#include "base/problems.h"

#include <stdio.h>
#include <string.h>

#include "base/lock.h"

enum { SUBJECTS = 8, SUBJECT_SIZE = 128, DETAIL_SIZE = 512 };

struct duration {
    int64_t confirm_s; // occurrences must span this long to count
    int64_t quiet_s;   // it ends this long after the last one
    bool outlasts_process;
};

#define ONGOING {0, 20, false}
#define ONGOING_SLOWLY {0, 90, false}
#define RETRIED {60, 20, false}
#define RETRIED_SLOWLY {120, 90, false}
#define TEN_MINUTES {0, 600, false}
#define AN_HOUR {0, 3600, true}
#define UNTIL_RESTART {0, INT32_MAX, false}

static const struct rule {
    const char *event, *severity;
    struct duration duration;
    const char *subject_field, *message, *advice;
} rules[] = {
#define PROBLEM(event, severity, duration, subject_field, message, advice)                         \
    {event, #severity, duration, subject_field, message, advice},
#include "base/problems.tbl.h"
#undef PROBLEM
};

static struct lock lock = LOCK_INIT;
static struct occurrences {
    bool used;
    int64_t first_us, last_us;
    char subject[SUBJECT_SIZE], detail[DETAIL_SIZE];
} seen[COUNT_OF(rules)][SUBJECTS];

static const struct rule *find_rule(const char *event)
{
    for (const struct rule *rule = rules; rule < rules + COUNT_OF(rules); rule++)
        if (strcmp(rule->event, event) == 0)
            return rule;
    return nullptr;
}

static int64_t remaining_us(const struct rule *rule, const struct occurrences *o, int64_t now_us)
{
    return o->used ? o->last_us + rule->duration.quiet_s * CLOCK_SECOND - now_us : 0;
}

// Appends as much as fits.
static void append(char *buffer, size_t size, struct span text)
{
    size_t n = strlen(buffer);
    for (size_t i = 0; i < text.n && n + 1 < size; i++)
        buffer[n++] = (char)(text.p[i] >= ' ' && text.p[i] <= '~' ? text.p[i] : '?');
    buffer[n] = '\0';
}

static bool is_among(const char *name, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return false;
}

// Only these fields are stored. Others can have a task's ID or a response, which erasure and
// encryption would not reach.
static void describe(const struct log_field *field, char detail[DETAIL_SIZE])
{
    static const char *const sentences[] = {"detail", "reason", "error", "fault"};
    static const char *const labelled[] = {"run_id", "operation_id", "partition", "offset",
                                           "status"};
    bool has_label = is_among(field->name, labelled, COUNT_OF(labelled));
    if (!has_label && !is_among(field->name, sentences, COUNT_OF(sentences)))
        return;
    char buffer[UUID_TEXT_SIZE] = "";
    if (field->kind == LOG_FIELD_INT)
        (void)snprintf(buffer, sizeof buffer, "%lld", (long long)field->value.integer);
    else if (field->kind == LOG_FIELD_UUID)
        (void)uuid_format(field->value.uuid, buffer);
    struct span value = field->kind == LOG_FIELD_TEXT ? field->value.text : span_of(buffer);
    if (value.n == 0)
        return;
    if (*detail != '\0')
        append(detail, DETAIL_SIZE, SPAN_LIT("; "));
    if (has_label) {
        append(detail, DETAIL_SIZE, span_of(field->name));
        append(detail, DETAIL_SIZE, SPAN_LIT(" "));
    }
    append(detail, DETAIL_SIZE, value);
}

// The subject's slot, or else a free one. Further subjects get none. Needs: lock.
static struct occurrences *find_slot(const struct rule *rule, const char *subject, int64_t now_us)
{
    struct occurrences *slots = seen[rule - rules], *unused = nullptr;
    for (struct occurrences *o = slots; o < slots + SUBJECTS; o++) {
        o->used = remaining_us(rule, o, now_us) > 0;
        if (o->used && strcmp(o->subject, subject) == 0)
            return o;
        if (!o->used && unused == nullptr)
            unused = o;
    }
    return unused;
}

void problem_note_at(int64_t now_us, const char *event, const struct log_field *fields)
{
    const struct rule *rule = find_rule(event);
    if (rule == nullptr)
        return;
    struct occurrences latest = {.used = true, .first_us = now_us, .last_us = now_us};
    for (const struct log_field *field = fields; field->kind != LOG_FIELD_END; field++)
        if (field->kind == LOG_FIELD_TEXT && strcmp(field->name, rule->subject_field) == 0)
            append(latest.subject, sizeof latest.subject, field->value.text);
        else
            describe(field, latest.detail);
    LOCK_SCOPE(&lock);
    struct occurrences *slot = find_slot(rule, latest.subject, now_us);
    if (slot == nullptr)
        return;
    if (slot->used)
        latest.first_us = slot->first_us;
    *slot = latest;
}

void problem_end(const char *event, const char *subject)
{
    const struct rule *rule = find_rule(event);
    CHECK(rule != nullptr);
    char stored[SUBJECT_SIZE] = "";
    append(stored, sizeof stored, span_of(subject));
    LOCK_SCOPE(&lock);
    for (struct occurrences *o = seen[rule - rules]; o < seen[rule - rules] + SUBJECTS; o++)
        if (o->used && strcmp(o->subject, stored) == 0)
            o->used = false;
}

static bool counts(const struct rule *rule, const struct occurrences *o, int64_t now_us)
{
    return remaining_us(rule, o, now_us) > 0 &&
           o->last_us - o->first_us >= rule->duration.confirm_s * CLOCK_SECOND;
}

size_t problems_list(int64_t now_us, struct arena *arena, struct problem **ret)
{
    LOCK_SCOPE(&lock);
    size_t n = 0;
    for (size_t r = 0; r < COUNT_OF(rules); r++)
        for (size_t s = 0; s < SUBJECTS; s++)
            n += counts(&rules[r], &seen[r][s], now_us);
    struct problem *next = *ret = arena_array(arena, n + 1, sizeof **ret);
    for (const struct rule *rule = rules; rule < rules + COUNT_OF(rules); rule++)
        for (const struct occurrences *o = seen[rule - rules]; o < seen[rule - rules] + SUBJECTS;
             o++)
            if (counts(rule, o, now_us))
                *next++ = (struct problem){.event = rule->event,
                                           .severity = rule->severity,
                                           .message = rule->message,
                                           .advice = rule->advice,
                                           .subject = arena_dup_text(arena, span_of(o->subject)),
                                           .detail = arena_dup_text(arena, span_of(o->detail)),
                                           .age_ms = (now_us - o->first_us) / CLOCK_MS,
                                           .keep_ms = rule->duration.outlasts_process
                                                          ? remaining_us(rule, o, now_us) / CLOCK_MS
                                                          : 0};
    return n;
}
