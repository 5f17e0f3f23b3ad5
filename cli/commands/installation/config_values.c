/* Checks JSON values, time zones and credential files for `holdfast config check`. */
#include "cli/commands/installation/config_values.h"

#include <string.h>
#include <sys/stat.h>

#include "cli/command.h"
#include "schemas/codec/json.h"
#include "schemas/messages/undo.h"

#define ZONES "/usr/share/zoneinfo/"

static bool is_file(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISREG(status.st_mode);
}

/* Debian installs no file for an alias such as US/Eastern, but lists it as "L TARGET ALIAS". */
static bool is_zone_alias(const char *zone)
{
    FILE *file = fopen(ZONES "tzdata.zi", "re");
    if (file == NULL)
        return false;
    bool found = false;
    for (char line[256], alias[256]; !found && fgets(line, sizeof(line), file) != NULL;)
        found = sscanf(line, "L %*s %255s", alias) == 1 && strcmp(alias, zone) == 0;
    (void)fclose(file);
    return found;
}

static bool check_zone(const char *section, const char *zone, struct arena *arena)
{
    if (strcmp(zone, "UTC") == 0 || is_file(arena_printf(arena, ZONES "%s", zone)) ||
        is_zone_alias(zone))
        return true;
    if (!is_file(ZONES "Europe/Berlin")) {
        fprintf(stderr, "warning: %s.schedule_time_zone is not checked; install tzdata\n", section);
        return true;
    }
    say_error("use UTC or a name such as Europe/Berlin",
              "%s.schedule_time_zone: unknown time zone \"%s\"", section, zone);
    return false;
}

static bool check_json(const char *section, const char *option, const char *text,
                       struct arena *arena)
{
    const struct json_value *value;
    struct json_error error;
    if (*text == '\0' || json_parse(span_of(text), NULL, arena, &value, &error))
        return true;
    say_error("correct the JSON", "%s.%s: %.*s", section, option, SPAN_ARG(error.detail));
    return false;
}

static bool check_template(const char *section, const char *option, const char *text,
                           struct arena *arena)
{
    struct span why;
    if (undo_template_check(span_of(text), arena, &why))
        return true;
    say_error("correct the JSON template", "%s.%s: %.*s", section, option, SPAN_ARG(why));
    return false;
}

static bool check_credential(const char *section, const struct config_tool *tool,
                             struct arena *arena)
{
    const char *problem = config_tool_credential_problem(tool, arena);
    if (problem != NULL)
        say_error("write the credential into the file; the tool's calls wait until then", "%s: %s",
                  section, problem);
    return problem == NULL;
}

bool config_values_hold(const struct config *cfg)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    bool hold = true;
    for (size_t i = 0; i < cfg->n_handlers; i++) {
        const struct config_handler *h = &cfg->handlers[i];
        const char *section = arena_printf(arena, "handler.%s", h->name);
        hold &= check_zone(section, h->schedule_time_zone, arena);
        hold &= check_json(section, "schedule_input", h->schedule_input, arena);
    }
    for (size_t i = 0; i < cfg->n_tools; i++) {
        const struct config_tool *t = &cfg->tools[i];
        const char *section = arena_printf(arena, "tool.%s", t->name);
        hold &= check_credential(section, t, arena);
        hold &= check_json(section, "result_schema", t->result_schema, arena);
        hold &= check_template(section, "compensate_request", t->compensate_request, arena);
        hold &= check_template(section, "remote_cancel_request", t->remote_cancel_request, arena);
    }
    return hold;
}
