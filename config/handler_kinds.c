/* Options of the handler kinds command, http and plugin. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "config/config_int.h"

enum { SECRET_MIN_CHARACTERS = 32 }; /* 24 bytes */
enum { NAME_MAX_CHARACTERS = 40, BUILD_MAX_CHARACTERS = 100 };

static bool is_signing_key(const char *text)
{
    size_t n = strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/");
    size_t padding = strspn(text + n, "=");
    return n >= SECRET_MIN_CHARACTERS && padding <= 2 && (n + padding) % 4 == 0 &&
           text[n + padding] == '\0';
}

static void apply_http(struct loading *l, const char *section, struct config_handler *h)
{
    const struct span prefix = SPAN_LIT("whsec_");
    if (strncmp(h->url, "http://", 7) != 0 && strncmp(h->url, "https://", 8) != 0)
        config_error(l, section, "kind = http needs a url that starts with http:// or https://");
    if (h->ca_file[0] != '\0' && access(h->ca_file, R_OK) != 0)
        config_error(l, section, "cannot read %s (ca_file): %s", h->ca_file, strerror(errno));
    h->secret = load_secret(l, section, "secret", h->secret_env, h->secret_file);
    if (span_starts_with(span_of(h->secret), prefix))
        h->secret += prefix.n;
    if (!is_signing_key(h->secret))
        config_error(l, section,
                     "kind = http needs secret_env or secret_file with at least 24 bytes in "
                     "base64; create a secret with: openssl rand -base64 32");
}

static void check_on_failure(struct loading *l, const char *section, const struct config_handler *h)
{
    size_t n =
        strspn(h->on_failure, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_");
    if (h->on_failure[n] != '\0' || n > NAME_MAX_CHARACTERS)
        config_error(l, section, "on_failure must be the name of a handler, not \"%s\"",
                     h->on_failure);
    else if (strcmp(h->on_failure, h->name) == 0)
        config_error(l, section, "on_failure must name another handler");
    else if (h->hook_on_cancel && n == 0 && !config_handler_undeclared(h))
        config_error(l, section, "hook_on_cancel needs on_failure");
}

void config_apply_handler_kind(struct loading *l, struct config_handler *h)
{
    const char *section = arena_printf(l->arena, "handler.%s", h->name);
    bool is_command = h->kind == HANDLER_COMMAND;
    bool is_http = h->kind == HANDLER_HTTP;
    bool is_plugin = h->kind == HANDLER_PLUGIN;
    config_check_schedule(l, section, h);
    check_on_failure(l, section, h);
    if (h->max_per_worker > 0 && h->kind != HANDLER_WORKER)
        config_error(l, section, "max_per_worker needs kind = worker");
    if (h->time_skipping && !is_plugin && h->kind != HANDLER_EXEC && !config_handler_undeclared(h))
        config_error(l, section, "time_skipping needs kind = plugin or kind = exec");
    config_check_flow(l, section, h);
    if (h->command[0] != '\0' && config_setting(l->cfg, section, "kind") == NULL)
        config_error(l, section,
                     "command needs a kind: add \"kind = command\" for an ordinary program, or "
                     "\"kind = exec\" for one that reads contexts and writes decisions");
    if (is_command || is_http)
        h->prefetch_ms = 0; /* they have no queue from which a run could be released in time */
    if (is_http)
        apply_http(l, section, h);
    else if (h->url[0] != '\0')
        config_error(l, section, "url needs kind = http");
    if (is_plugin != (h->library[0] != '\0'))
        config_error(l, section, "%s",
                     is_plugin ? "kind = plugin needs a library" : "library needs kind = plugin");
    if (!is_command &&
        memcmp(&h->final_exits, &(struct config_statuses){0}, sizeof h->final_exits) != 0)
        config_error(l, section, "final_exits needs kind = command");
    if (h->build[0] != '\0' && h->kind == HANDLER_WORKER)
        config_error(l, section, "an SDK task has the build of its worker; set worker.NAME.build");
    else if (h->build[0] != '\0' && h->worker[0] != '\0')
        config_error(l, section, "it has the build of its worker; set worker.%s.build", h->worker);
    else if (strlen(h->build) > BUILD_MAX_CHARACTERS)
        config_error(l, section, "build may have at most %d characters", BUILD_MAX_CHARACTERS);
    if (h->pinned && h->build[0] == '\0' && h->worker[0] == '\0' && !is_plugin &&
        h->kind != HANDLER_WORKER)
        config_error(l, section, "pinned needs build, which names the version of the code");
    if (h->kind != HANDLER_WORKER && strlen(h->service) > NAME_MAX_CHARACTERS)
        config_error(l, section, "service may have at most %d characters", NAME_MAX_CHARACTERS);
    if (is_command && h->command[0] == '\0')
        config_error(l, section, "kind = command needs a command");
    if ((is_http || is_plugin) && h->command[0] != '\0')
        config_error(l, section, "kind = %s runs no command", is_http ? "http" : "plugin");
}
