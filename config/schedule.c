/* Checks a handler's schedule options, so that a common mistake stops a deploy. PostgreSQL
 * evaluates the expression and has the last word, also on the time zone. */
#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "config/config_int.h"

enum { CRON_FIELDS = 6, MAX_CRON = 1000, MAX_INPUT_BYTES = 16384, MAX_TENANT = 64, MAX_NAME = 128 };

static const struct cron_field {
    const char *what;
    long min, max;
    const char *names; /* of three letters each */
} fields[CRON_FIELDS] = {
    {"second", 0, 59, ""},
    {"minute", 0, 59, ""},
    {"hour", 0, 23, ""},
    {"day", 1, 31, ""},
    {"month", 1, 12, "janfebmaraprmayjunjulaugsepoctnovdec"},
    {"weekday", 0, 7, "sunmontuewedthufrisatsun"},
};

/* Reads a number or name from min to the field's maximum; -1 if there is none. */
static long read_value(char **at, const struct cron_field *field, long min)
{
    if (isdigit((unsigned char)**at)) {
        long n = strtol(*at, at, 10);
        return n >= min && n <= field->max ? n : -1;
    }
    for (long i = 0; field->names[3 * i] != '\0'; i++)
        if (field->min + i >= min && strncasecmp(*at, field->names + 3 * i, 3) == 0) {
            *at += 3;
            return field->min + i;
        }
    return -1;
}

static bool take(char **at, char c)
{
    bool found = **at == c;
    *at += found;
    return found;
}

static bool is_field(char *at, const struct cron_field *field)
{
    const struct cron_field step = {"step", 1, field->max - field->min + 1, ""};
    do {
        if (!take(&at, '*')) {
            long from = read_value(&at, field, field->min);
            if (from < 0 || (take(&at, '-') && read_value(&at, field, from) < 0))
                return false;
        }
        if (take(&at, '/') && read_value(&at, &step, 1) < 0)
            return false;
    } while (take(&at, ','));
    return *at == '\0';
}

static bool is_interval(const char *text)
{
    static const char units[] = "smhd";
    static const long seconds[] = {1, 60, 3600, 86400};
    size_t digits = strspn(text, "0123456789");
    const char *unit = strlen(text) == digits + 1 ? strchr(units, text[digits]) : NULL;
    long n = strtol(text, NULL, 10);
    return unit != NULL && n >= 1 && n <= 366L * 86400 / seconds[unit - units];
}

static const char *cron_problem(const char *cron, struct arena *arena)
{
    static const char *const aliases[] = {"@hourly",  "@daily",  "@midnight", "@weekly",
                                          "@monthly", "@yearly", "@annually"};
    char *words[CRON_FIELDS + 1], *rest = NULL;
    size_t n = 0;
    for (char *word = strtok_r(arena_dup_text(arena, span_of(cron)), " \t\r\n", &rest);
         word != NULL && n < COUNT_OF(words); word = strtok_r(NULL, " \t\r\n", &rest))
        words[n++] = word;
    for (size_t i = 0; n == 1 && i < COUNT_OF(aliases); i++)
        if (strcasecmp(words[0], aliases[i]) == 0)
            return NULL;
    if (n > 0 && strcmp(words[0], "@every") == 0)
        return n == 2 && is_interval(words[1])
                   ? NULL
                   : "needs one number and unit (s, m, h or d) after @every, up to 366d";
    if (n < CRON_FIELDS - 1 || n > CRON_FIELDS || strlen(cron) > MAX_CRON)
        return "must have five fields (minute hour day month weekday), or six with seconds first, "
               "or be a word such as @daily, or an interval such as @every 90m";
    for (size_t i = 0; i < n; i++) {
        const struct cron_field *field = &fields[i + CRON_FIELDS - n];
        if (!is_field(words[i], field))
            return arena_printf(arena,
                                "has the invalid %s \"%s\"; use *, or values, ascending ranges and "
                                "/steps within %ld-%ld",
                                field->what, words[i], field->min, field->max);
    }
    return NULL;
}

static bool is_name(const char *text, size_t max)
{
    size_t n = strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.:-");
    return n > 0 && n <= max && text[n] == '\0';
}

void config_check_schedule_names(struct loading *l, const struct config_handler *handlers, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        const struct config_handler *h = &handlers[i];
        for (size_t k = 0; h->schedule[0] != '\0' && h->schedule_name[0] != '\0' && k < n; k++)
            if (k != i && handlers[k].schedule[0] != '\0' &&
                strcmp(handlers[k].schedule_name, h->schedule_name) == 0)
                config_error(
                    l, arena_printf(l->arena, "handler.%s", h->name),
                    "handler %s also declares the schedule %s; give each its own schedule_name",
                    handlers[k].name, h->schedule_name);
    }
}

void config_check_schedule(struct loading *l, const char *section, const struct config_handler *h)
{
    static const char *const options[] = {
        "schedule_time_zone",    "schedule_input",     "schedule_tenant",
        "schedule_missed",       "schedule_overlap",   "schedule_name",
        "schedule_renamed_from", "schedule_expire_ms", "schedule_jitter_ms"};
    /* An empty schedule switches off one that the code declares. */
    for (size_t i = 0; config_setting(l->cfg, section, "schedule") == NULL && i < COUNT_OF(options);
         i++)
        if (config_setting(l->cfg, section, options[i]) != NULL && !config_handler_undeclared(h))
            config_error(l, section, "%s needs schedule", options[i]);
    if (h->schedule[0] == '\0')
        return;
    const char *problem = cron_problem(h->schedule, l->arena);
    if (problem != NULL)
        config_error(l, section, "schedule %s", problem);
    if (strcmp(h->schedule_time_zone, "UTC") != 0 && strchr(h->schedule_time_zone, '/') == NULL)
        config_error(l, section, "schedule_time_zone must be UTC or a name such as Europe/Berlin");
    if (h->schedule_input[0] != '{' || strlen(h->schedule_input) > MAX_INPUT_BYTES)
        config_error(l, section, "schedule_input must be a JSON object of at most %d bytes",
                     MAX_INPUT_BYTES);
    if (h->key_by[0] != '\0' && (h->key_by[0] != '/' || strcmp(h->schedule_input, "{}") == 0))
        config_error(l, section, "with a schedule, key_by must point to a field of schedule_input");
    if (h->schedule_name[0] == '\0')
        config_error(l, section,
                     "schedule needs a schedule_name, such as \"%s-schedule\"; the name identifies "
                     "the schedule when the task is renamed",
                     h->name);
    else if (!is_name(h->schedule_name, MAX_NAME))
        config_error(l, section,
                     "schedule_name must be 1 to 128 characters out of A-Z a-z 0-9 _ . : -");
    if (h->schedule_renamed_from[0] != '\0' && (!is_name(h->schedule_renamed_from, MAX_NAME) ||
                                                strcmp(h->schedule_renamed_from, h->name) == 0))
        config_error(l, section, "schedule_renamed_from must be the handler's former name");
    if (!is_name(h->schedule_tenant, MAX_TENANT))
        config_error(l, section,
                     "schedule_tenant must be 1 to 64 characters out of A-Z a-z 0-9 _ . : -");
}
