/* Validation of the [source.NAME] sections. */
#include <string.h>
#include <time.h>

#include "config/config_int.h"

#define TOPIC_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-"

enum { MAX_SOURCES = 100, MAX_LABELS = 32 };

struct source_check {
    struct loading *loading;
    const char *section;
};

static void require(const struct source_check *c, bool ok, const char *option, const char *problem)
{
    if (!ok)
        config_error(c->loading, config_place(c->loading->cfg, c->section, option), "%s.%s %s",
                     c->section, option, problem);
}

static bool same(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

static bool is_word(const char *text, const char *characters, size_t max)
{
    size_t n = strspn(text, characters);
    return n > 0 && n <= max && text[n] == '\0';
}

static bool is_reserved_topic(struct loading *l, const char *topic)
{
    static const char *const own[] = {"tasks", "dead-letters", "intents", "wakeups"};
    for (size_t i = 0; i < COUNT_OF(own); i++)
        if (same(topic, arena_printf(l->arena, "%s%s", l->cfg->topics.prefix, own[i])))
            return true;
    return (topic[0] != '\0' && same(topic, l->cfg->ingest.control_topic)) ||
           config_lists_topic(l->cfg->ingest.control_tenants, span_of(topic)) ||
           config_lists_topic(l->cfg->ingest.tenants, span_of(topic));
}

static bool parse_start(struct config_topic_source *s)
{
    static const char *const formats[] = {"%Y-%m-%dT%T", "%Y-%m-%d %T", "%Y-%m-%dT%R",
                                          "%Y-%m-%d %R"};
    struct tm t = {0};
    const char *rest = NULL;
    for (size_t i = 0; rest == NULL && i < COUNT_OF(formats); i++) {
        t = (struct tm){0};
        rest = strptime(s->start_time, formats[i], &t);
    }
    int64_t fraction_ms = 0;
    if (rest != NULL && *rest == '.') {
        rest++;
        for (int64_t unit = 100; *rest >= '0' && *rest <= '9'; unit /= 10, rest++)
            fraction_ms += (*rest - '0') * unit;
    }
    if (rest != NULL)
        rest = strptime(rest, " %z", &t);
    if (rest == NULL || *rest != '\0' || t.tm_year < 70)
        return false;
    int64_t offset = t.tm_gmtoff;
    int day = t.tm_mday;
    s->start_ms = ((int64_t)timegm(&t) - offset) * 1000 + fraction_ms;
    return t.tm_mday == day; /* timegm turns 30 February into March */
}

/* The options that belong to some actions only. */
static void check_action(const struct source_check *c, const struct config_topic_source *s)
{
    static const char *const words[] = {"start",  "signal", "signal_or_start",
                                        "cancel", "event",  "complete"};
    enum { START = 1, SIGNAL = 2, EITHER = 4, CANCEL = 8, EVENT = 16, COMPLETE = 32 };
    static const struct {
        const char *option;
        unsigned allowed, required;
    } rules[] = {
        {"handler", START | EITHER, EITHER},
        {"max_attempts", START | EITHER, 0},
        {"labels_from", START | EITHER, 0},
        {"priority_from", START | EITHER, 0},
        {"concurrency_key_from", START | EITHER, 0},
        {"concurrency_limit", START | EITHER, 0},
        {"not_before_from", START | EITHER, 0},
        {"task_id", START | SIGNAL | EITHER | CANCEL, SIGNAL | EITHER | CANCEL},
        {"task_id_prefix", START | SIGNAL | EITHER | CANCEL, 0},
        {"signal", SIGNAL | EITHER, SIGNAL | EITHER},
        {"event", EVENT, EVENT},
        {"event_key", EVENT, EVENT},
        {"tool", START | COMPLETE, COMPLETE},
        {"operation_key", COMPLETE, 0},
        {"remote_id", COMPLETE, 0},
        {"outcome", COMPLETE, 0},
        {"keep_ms", SIGNAL | CANCEL | EVENT | COMPLETE, 0},
    };
    struct arena *arena = c->loading->arena;
    const char *action = words[s->action];
    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        bool is_set = config_setting(c->loading->cfg, c->section, rules[i].option) != NULL;
        if (is_set && !(rules[i].allowed & 1U << s->action))
            require(c, false, rules[i].option,
                    arena_printf(arena,
                                 "has no effect with action = %s; remove it or change the action",
                                 action));
        if (!is_set && rules[i].required & 1U << s->action)
            require(c, false, rules[i].option,
                    arena_printf(arena, "must be set for action = %s", action));
    }
}

/* Whether an option that is set holds a name of 1 to 64 characters. */
static bool is_name(const struct source_check *c, const char *option, const char *value)
{
    return config_setting(c->loading->cfg, c->section, option) == NULL ||
           is_word(value, TOPIC_CHARACTERS ":", 64);
}

static void check_completion(const struct source_check *c, const struct config_topic_source *s)
{
    const struct config_tool *tool = config_tool(c->loading->cfg, s->tool);
    require(c, !*s->operation_key != !*s->remote_id, "operation_key",
            "or remote_id must be set for action = complete, but not both");
    require(c, !*s->operation_key || tool == NULL || tool->key_length == 0, "operation_key",
            "cannot find a key that the tool hashes (key_length); use remote_id");
}

/* A source that starts runs names their handler, or the tool that each of them calls. */
static void check_start(const struct source_check *c, struct config_topic_source *s)
{
    require(c, *s->handler || *s->tool, "handler", "or tool must be set for action = start");
    if (!*s->tool)
        return;
    require(c, !*s->handler, "tool", "and handler cannot both be set");
    require(c, !s->ordered, "tool",
            "is called in any order, so set ordered = false; for calls in order, use a handler");
    s->handler = CONFIG_CALL_HANDLER;
}

static void check_tombstones(const struct source_check *c, const struct config_topic_source *s)
{
    const char *const selectors[][2] = {
        {"task_id", s->task_id},
        {"dedup_key", s->dedup_key},
        {"event_key", s->event_key},
        {"operation_key", s->operation_key},
        {"tenant_from", s->tenant_from},
        {"concurrency_key_from", s->concurrency_key_from},
        {"remote_id", s->remote_id},
        {"filter", s->tombstones == TOMBSTONES_ONLY ? s->filter : ""}};
    for (size_t i = 0; s->tombstones != TOMBSTONES_SKIP && i < COUNT_OF(selectors); i++)
        require(c, !config_selector_needs_value(selectors[i][1]), selectors[i][0],
                "reads the value, which a tombstone lacks; select the key or a header");
}

static void check_filter_values(const struct source_check *c, const struct config_topic_source *s)
{
    const struct config *cfg = c->loading->cfg;
    bool has_list = s->filter_values[strspn(s->filter_values, ", \t")] != '\0';
    require(c, !*s->filter == !(*s->filter_value || has_list), "filter",
            "and filter_value or filter_values must be set together");
    require(c, !*s->filter_value || !*s->filter_values, "filter_values",
            "and filter_value cannot both be set");
    if (strchr(s->filter_value, ',') != NULL)
        text_addf(&cfg->origins->warnings,
                  "%s: %s.filter_value: the comma is part of one value; for a list, use "
                  "filter_values\n",
                  config_place(cfg, c->section, "filter_value"), c->section);
    struct text item CLEANUP(text_free) = TEXT_EMPTY;
    bool quoted = false;
    for (const char *list = s->filter_values + strspn(s->filter_values, "[(");
         !quoted && config_next_filter_value(&list, &item);)
        quoted = item.p[0] == '"' || item.p[0] == '\'';
    if (quoted)
        text_addf(&cfg->origins->warnings,
                  "%s: %s.filter_values: the quotes are part of an item, so events without them "
                  "are skipped; write the list as in: paid, shipped\n",
                  config_place(cfg, c->section, "filter_values"), c->section);
}

static void check_labels(const struct source_check *c, const struct config_topic_source *s)
{
    struct span name, selector;
    size_t n = 0;
    for (const char *list = s->labels_from;
         n <= MAX_LABELS && config_next_pair(&list, &name, &selector); n++) {
        struct arena *arena = c->loading->arena;
        bool is_pair = is_word(arena_dup_text(arena, name), TOPIC_CHARACTERS ":/", 320) &&
                       selector.n > 0 && config_is_selector(arena_dup_text(arena, selector));
        require(c, is_pair, "labels_from", "must be NAME=SELECTOR pairs, such as shop=/shop_id");
        require(c, !is_pair || config_pair_value(s->labels_from, name).p == selector.p,
                "labels_from", "names a label twice");
    }
    require(c, n <= MAX_LABELS, "labels_from", "may have at most 32 labels");
}

static void check_selected_fields(const struct source_check *c, const struct config_topic_source *s)
{
    const struct config *cfg = c->loading->cfg;
    const char *const selectors[][2] = {{"tenant_from", s->tenant_from},
                                        {"priority_from", s->priority_from},
                                        {"concurrency_key_from", s->concurrency_key_from},
                                        {"not_before_from", s->not_before_from}};
    for (size_t i = 0; i < COUNT_OF(selectors); i++)
        require(c, !*selectors[i][1] || config_is_selector(selectors[i][1]), selectors[i][0],
                CONFIG_SELECTOR_HELP);
    require(c, !*s->tenant_from || config_setting(cfg, c->section, "tenant") == NULL, "tenant_from",
            "and tenant cannot both be set");
    require(c, !*s->allowed_tenants || *s->tenant_from, "allowed_tenants", "needs tenant_from");
    require(c, s->concurrency_limit == 1 || *s->concurrency_key_from, "concurrency_limit",
            "needs concurrency_key_from");
    struct span tenant;
    bool names = true;
    for (const char *list = s->allowed_tenants; config_next_item(&list, &tenant);)
        names = names && tenant.n <= 64 && strspn(tenant.p, TOPIC_CHARACTERS ":") >= tenant.n;
    require(c, names, "allowed_tenants", "must be names of tenants, separated by commas");
    check_labels(c, s);
}

static void check_options(const struct source_check *c, struct config_topic_source *s)
{
    static const char name[] = "must be 1 to 64 characters out of A-Z a-z 0-9 _ . : -";
    static const char selector[] = CONFIG_SELECTOR_HELP;
    require(c, is_word(s->topic, TOPIC_CHARACTERS, 249), "topic", "must name one Kafka topic");
    require(c, !is_reserved_topic(c->loading, s->topic), "topic",
            "already carries holdfast records; name a topic of your own events");
    check_action(c, s);
    check_tombstones(c, s);
    require(c, is_name(c, "handler", s->handler), "handler", "must name a handler");
    require(c, is_name(c, "signal", s->signal), "signal", name);
    require(c, is_name(c, "event", s->event), "event", name);
    require(c, is_name(c, "tool", s->tool), "tool", "must name a tool");
    require(c, s->action != ACTION_EVENT || config_is_selector(s->event_key), "event_key",
            selector);
    require(c, !*s->operation_key || config_is_selector(s->operation_key), "operation_key",
            selector);
    require(c, !*s->remote_id || config_is_selector(s->remote_id), "remote_id", selector);
    if (s->action == ACTION_COMPLETE)
        check_completion(c, s);
    if (s->action == ACTION_START)
        check_start(c, s);
    require(c, is_word(s->tenant, TOPIC_CHARACTERS ":", 64), "tenant", name);
    require(c, config_is_selector(s->task_id), "task_id", selector);
    require(c, !*s->task_id_prefix || is_word(s->task_id_prefix, TOPIC_CHARACTERS ":/", 64),
            "task_id_prefix", "must be up to 64 characters out of A-Z a-z 0-9 _ . : - /");
    require(c, !*s->dedup_key || config_is_selector(s->dedup_key), "dedup_key", selector);
    require(c, !*s->dedup_key || s->action != ACTION_START || !same(s->task_id, "position"),
            "dedup_key", "needs task_id, because a resent event has a new position");
    require(c, !s->first_only || (s->action == ACTION_START && !*s->dedup_key), "first_only",
            "needs action = start, and no dedup_key");
    require(c, !*s->filter || config_is_selector(s->filter), "filter", selector);
    check_filter_values(c, s);
    check_selected_fields(c, s);
    require(c, !*s->start_time || parse_start(s), "start_time",
            "must be a time with a zone, such as 2026-12-01T09:30:00Z");
}

/* Whether an earlier source of the topic takes every event that s selects. */
static bool is_shadowed(const struct config_topic_source *s,
                        const struct config_topic_source *earlier)
{
    if (s->fan_out || earlier->fan_out || earlier->start_ms > s->start_ms ||
        (earlier->tombstones != TOMBSTONES_INCLUDE && earlier->tombstones != s->tombstones))
        return false;
    if (!*earlier->filter ||
        (s->tombstones == TOMBSTONES_ONLY && config_selector_needs_value(earlier->filter)))
        return true;
    struct text value CLEANUP(text_free) = TEXT_EMPTY;
    for (const char *list = s->filter_values; config_next_filter_value(&list, &value);)
        if (!config_filter_matches(earlier, text_span(&value)))
            return false;
    return same(s->filter, earlier->filter) &&
           (!*s->filter_value || config_filter_matches(earlier, span_of(s->filter_value)));
}

/* Either mistake would drop events without an error. */
static void check_pair(const struct source_check *c, const struct config_topic_source *s,
                       const struct config_topic_source *earlier)
{
    struct arena *arena = c->loading->arena;
    bool same_topic = same(s->topic, earlier->topic);
    require(c, !same_topic || s->connect_types == earlier->connect_types, "connect_types",
            "must be the same for all sources of a topic");
    if (same_topic && is_shadowed(s, earlier))
        require(c, false, "filter",
                arena_printf(arena,
                             "can never match: source.%s takes these events first; give the "
                             "sources different filters, or set fan_out = true",
                             earlier->name));
    if (s->action == ACTION_START && earlier->action == ACTION_START &&
        (same(s->tenant, earlier->tenant) || *s->tenant_from || *earlier->tenant_from) &&
        same(s->task_id_prefix, earlier->task_id_prefix) &&
        (same(s->task_id, "position")
             ? same(earlier->task_id, "position") && same_topic && (s->fan_out || earlier->fan_out)
             : !same(earlier->task_id, "position")))
        require(c, false, "task_id_prefix",
                arena_printf(arena, "must differ from that of source.%s, or task IDs may collide",
                             earlier->name));
}

void config_check_sources(struct loading *l, struct config_topic_source *sources, size_t n)
{
    if (n > MAX_SOURCES) {
        config_error(l, "configuration", "at most %d sources are allowed", MAX_SOURCES);
        return;
    }
    for (size_t i = 0; i < n; i++) {
        struct source_check c = {l, arena_printf(l->arena, "source.%s", sources[i].name)};
        check_options(&c, &sources[i]);
        for (size_t k = 0; k < i; k++)
            check_pair(&c, &sources[i], &sources[k]);
    }
}

void config_check_source_order(struct loading *l)
{
    const struct config *cfg = l->cfg;
    for (size_t i = 0; i < cfg->n_sources; i++) {
        const struct config_topic_source *s = &cfg->sources[i];
        const struct config_handler *handler = config_handler(cfg, s->handler);
        /* An application declares its handlers only when it runs. */
        if (s->action != ACTION_START || !s->ordered || handler == NULL ||
            handler->kind == HANDLER_WORKER || config_keeps_order(handler))
            continue;
        const char *section = arena_printf(l->arena, "source.%s", s->name);
        text_addf(
            &cfg->origins->warnings,
            "%s: %s: handler %s keeps no order, so a new source waits; set ordered = true and "
            "key_by in [handler.%s], or ordered = false in [%s]\n",
            config_place(cfg, section, "handler"), section, s->handler, s->handler, section);
    }
}
