/* The network address of a worker, with its token and TLS options. */
#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "config/config_int.h"

enum { SCHEME_BYTES = 6, MIN_TOKEN = 16, MAX_TOKEN = 256 };

static bool parse(struct config_worker *w, struct arena *arena, bool *ret_loopback)
{
    char *host = arena_dup_text(arena, span_of(w->listen + SCHEME_BYTES)), *end;
    char *colon = strrchr(host, ':');
    long port = colon != NULL && isdigit((unsigned char)colon[1]) ? strtol(colon + 1, &end, 10) : 0;
    if (port < 1 || port > UINT16_MAX || *end != '\0')
        return false;
    bool v6 = host[0] == '[' && colon[-1] == ']';
    colon[v6 ? -1 : 0] = '\0';
    w->host = host + (v6 ? 1 : 0);
    w->port = colon + 1;
    struct in6_addr address;
    if (inet_pton(v6 ? AF_INET6 : AF_INET, w->host, &address) != 1)
        return false;
    *ret_loopback = v6 ? IN6_IS_ADDR_LOOPBACK(&address) : address.s6_addr[0] == IN_LOOPBACKNET;
    return true;
}

/* A token that differs unnoticed would only refuse every worker. */
static void check_token_text(struct loading *l, const char *section, const struct config_worker *w)
{
    errno = 0;
    if (config_reread(l->arena, w->token_file) == NULL && (errno == EILSEQ || errno == EINVAL))
        config_error(l, section, "cannot read %s (token_file): %s", w->token_file,
                     text_file_problem(errno));
    if (config_setting(l->cfg, section, "token") == NULL) /* otherwise it has been checked */
        config_warn_invisible(l, section, "a token", config_worker_tokens(w, l->arena));
}

/* The pod requires the token when it listens, so that other commands work without the secret. */
void config_check_worker_address(struct loading *l, const char *section, struct config_worker *w)
{
    bool tls = strncmp(w->listen, "tls://", SCHEME_BYTES) == 0, loopback = false;
    if (strchr(w->listen, ':') == NULL || w->listen[0] == '/')
        return;
    if ((!tls && strncmp(w->listen, "tcp://", SCHEME_BYTES) != 0) || !parse(w, l->arena, &loopback))
        config_error(l, section,
                     "listen must be a path, or an IP address such as tls://0.0.0.0:7400, "
                     "tls://[::]:7400 or tcp://127.0.0.1:7400");
    else if (tls != (w->cert_file[0] != '\0') || tls != (w->key_file[0] != '\0'))
        config_error(l, section, "tls:// needs cert_file and key_file, and tcp:// takes neither");
    else if (!tls && !loopback && !w->allow_plaintext)
        config_error(
            l, section,
            "tcp:// would expose the token and payloads; use tls://, or set allow_plaintext");
    if (w->token[0] != '\0' && w->token_file[0] != '\0')
        config_error(l, section, "set either token or token_file");
    const char *variable = config_variable(l, "HOLDFAST_WORKER_TOKEN");
    if (w->token[0] == '\0' && variable != NULL) {
        char *tokens = arena_dup_text(l->arena, span_of(variable));
        config_normalize_list(config_find_option(section, "token"), tokens);
        w->token = tokens;
    }
    check_token_text(l, section, w);
    struct span token;
    for (const char *list = w->token; config_next_item(&list, &token);)
        if (token.n < MIN_TOKEN || token.n > MAX_TOKEN)
            config_error(l, section, "a token must have %d to %d characters", MIN_TOKEN, MAX_TOKEN);
}

const char *config_worker_tokens(const struct config_worker *w, struct arena *arena)
{
    static const char separators[] = ", \t\r\n";
    if (w->token_file[0] == '\0')
        return w->token;
    struct text list CLEANUP(text_free) = TEXT_EMPTY;
    const char *text = config_reread(arena, w->token_file);
    const char *at = text != NULL ? text : "";
    for (at += strspn(at, separators); *at != '\0'; at += strspn(at, separators)) {
        size_t n = strcspn(at, *at == '#' ? "\r\n" : separators);
        if (*at != '#' && n >= MIN_TOKEN && n <= MAX_TOKEN)
            text_addf(&list, "%s%.*s", list.n > 0 ? "," : "", (int)n, at);
        at += n;
    }
    return arena_dup_text(arena, text_span(&list));
}
