/* prefilter: the only file that speaks to Redis. */
#include "fence/prefilter.h"

#include <ctype.h>
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/text.h"
#include "config/secret.h"
#include "fence/redis_tls_int.h"

/* After a failure Redis is left alone for this long, doubled at every further one. */
#define BREAKER_FIRST_US (INT64_C(500) * CLOCK_MS)
#define BREAKER_LAST_US (INT64_C(10) * CLOCK_SECOND)
/* Commands in one pipeline: bounds what a dead connection leaves in doubt. */
enum { PIPELINE_MAX = 512 };

#define DROP_SCRIPT                                                                                \
    "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 "   \
    "end"
#define EXTEND_SCRIPT                                                                              \
    "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('pexpire',KEYS[1],ARGV[2]) "     \
    "else return 0 end"

struct script {
    const char *text;
    char sha[41]; /* "" until Redis has it on this connection */
};

struct prefilter {
    bool off; /* no Redis configured */
    char *host, *password, *prefix;
    char *user; /* "" : none */
    char *url_file; /* NULL: the login never changes */
    int64_t log_after_us;
    bool unix_socket;
    int port, database;
    int64_t timeout_us, ttl_ms;
    enum config_on_failure on_failure;
    redisContext *redis;
    struct redis_tls *tls; /* NULL: not encrypted */
    struct text unsent;    /* commands waiting for tls */
    int64_t closed_until_us; /* breaker: no try before */
    int64_t breaker_us;      /* its next length */
    struct script drop, extend;
};

/* ---- where Redis is: redis://[user:password@]host[:port][/database], unix:///path ---- */

static bool parse_number(const char *text, int max, int *ret)
{
    char *end;
    long v = strtol(text, &end, 10);
    if (end == text || *end != '\0' || v < 0 || v > max)
        return false;
    *ret = (int)v;
    return true;
}

/* A percent sign that starts no valid escape is kept. */
static char *percent_decode(const char *text)
{
    char *decoded = memory_copy_text(text), *out = decoded;
    while (*text != '\0') {
        long byte = 0;
        if (*text == '%' && isxdigit((unsigned char)text[1]) && isxdigit((unsigned char)text[2]))
            byte = strtol((char[]){text[1], text[2], '\0'}, NULL, 16);
        *out++ = (char)(byte != 0 ? byte : *text);
        text += byte != 0 ? 3 : 1;
    }
    *out = '\0';
    return decoded;
}

static bool parse_authority(struct prefilter *p, char *rest)
{
    char *at = strrchr(rest, '@');
    if (at != NULL) {
        *at = '\0';
        char *colon = strchr(rest, ':');
        if (colon != NULL)
            *colon = '\0';
        p->user = percent_decode(colon ? rest : "");
        p->password = percent_decode(colon ? colon + 1 : rest);
        rest = at + 1;
    }
    char *slash = strchr(rest, '/');
    if (slash != NULL) {
        *slash = '\0';
        if (slash[1] != '\0' && !parse_number(slash + 1, 65535, &p->database))
            return false;
    }
    char *colon = strrchr(rest, ':');
    bool bracketed = rest[0] == '[';
    if (colon != NULL && (!bracketed || colon > strchr(rest, ']'))) {
        *colon = '\0';
        if (!parse_number(colon + 1, 65535, &p->port))
            return false;
    }
    size_t n = strlen(rest);
    if (bracketed && n > 2 && rest[n - 1] == ']') {
        rest[n - 1] = '\0';
        rest++;
    }
    p->host = memory_copy_text(rest);
    return *rest != '\0';
}

static bool parse_url(struct prefilter *p, const char *url, const char *ca_file)
{
    static const char plain[] = "redis://", local[] = "unix://";
    if (strncmp(url, local, sizeof(local) - 1) == 0) {
        p->unix_socket = true;
        p->host = memory_copy_text(url + sizeof(local) - 1);
        return p->host[0] == '/';
    }
    if (strncmp(url, "rediss://", 9) == 0)
        p->tls = redis_tls_new(ca_file);
    if (p->tls == NULL && strncmp(url, plain, sizeof(plain) - 1) != 0)
        return false;
    char *rest CLEANUP(memory_drop) = memory_copy_text(strstr(url, "//") + 2);
    return parse_authority(p, rest);
}

enum outcome prefilter_open(const struct config *cfg, struct prefilter **ret)
{
    struct prefilter *p = memory_new(1, sizeof(*p));
    p->port = 6379;
    p->url_file = memory_copy_text(config_secret_file(cfg, "redis", "url"));
    p->prefix = memory_copy_text(cfg->redis.prefix);
    p->timeout_us = cfg->redis.timeout_ms * CLOCK_MS;
    p->ttl_ms = cfg->redis.key_life == REDIS_KEYS_LEASE ? cfg->lease.ttl_ms : cfg->redis.key_ttl_ms;
    p->on_failure = cfg->redis.on_failure;
    p->breaker_us = BREAKER_FIRST_US;
    p->drop.text = DROP_SCRIPT;
    p->extend.text = EXTEND_SCRIPT;
    p->off = cfg->redis.url[0] == '\0';
    if (!p->off && !parse_url(p, cfg->redis.url, cfg->redis.ca_file)) {
        prefilter_close(p);
        return OUTCOME_INVALID;
    }
    *ret = p;
    return OUTCOME_OK;
}

static void disconnect(struct prefilter *p)
{
    if (p->redis != NULL)
        redisFree(p->redis);
    p->redis = NULL;
    text_free(&p->unsent);
    p->drop.sha[0] = '\0';
    p->extend.sha[0] = '\0';
}

void prefilter_close(struct prefilter *p)
{
    if (p == NULL)
        return;
    disconnect(p);
    redis_tls_free(p->tls);
    free(p->host);
    free(p->user);
    free(p->password);
    free(p->prefix);
    free(p->url_file);
    free(p);
}

/* ---- connection and breaker ---- */

/* At most once a minute, because a server may alternate between errors and successes. */
static void log_failure(struct prefilter *p, const char *error)
{
    if (clock_mono_us() < p->log_after_us)
        return;
    p->log_after_us = clock_deadline_us(60 * CLOCK_SECOND);
    if (strncmp(error, "MOVED ", 6) == 0 || strncmp(error, "CLUSTERDOWN ", 12) == 0)
        error = "Redis Cluster is not supported; use a single server or unset redis.url";
    else if (strncmp(error, "ERR unknown command", 19) == 0)
        error = "ERR unknown command"; /* the rest may quote the password */
    log_event(LOG_WARN, "redis.failed", LOG_TEXT("detail", error));
}

static void trip(struct prefilter *p)
{
    log_failure(p, p->redis != NULL && p->redis->err != 0 ? p->redis->errstr : "no valid response");
    disconnect(p);
    p->closed_until_us = clock_deadline_us(p->breaker_us);
    p->breaker_us = p->breaker_us * 2 > BREAKER_LAST_US ? BREAKER_LAST_US : p->breaker_us * 2;
    metric_set(METRIC_PREFILTER_OPEN, NO_LABELS, 1);
}

static void heal(struct prefilter *p)
{
    if (p->breaker_us != BREAKER_FIRST_US || p->closed_until_us != 0)
        metric_set(METRIC_PREFILTER_OPEN, NO_LABELS, 0);
    p->breaker_us = BREAKER_FIRST_US;
    p->closed_until_us = 0;
}

/* Queues a formatted command and frees it. */
static void append_formatted(struct prefilter *p, char *command, long long n)
{
    CHECK(n >= 0);
    if (p->tls != NULL)
        text_add(&p->unsent, command, (size_t)n);
    else
        redisAppendFormattedCommand(p->redis, command, (size_t)n);
    redisFreeCommand(command);
}

static void append(struct prefilter *p, const char *format, ...)
{
    char *command = NULL;
    va_list args;
    va_start(args, format);
    int n = redisvFormatCommand(&command, format, args);
    va_end(args);
    append_formatted(p, command, n);
}

/* NULL: no answer; the connection is of no use any more. */
static redisReply *next_reply(struct prefilter *p)
{
    void *reply = NULL;
    if (p->redis != NULL && p->tls != NULL) {
        reply = redis_tls_exchange(p->tls, text_span(&p->unsent), p->redis->reader);
        text_reset(&p->unsent);
        return reply;
    }
    return p->redis != NULL && redisGetReply(p->redis, &reply) == REDIS_OK ? reply : NULL;
}

static bool reply_ok(struct prefilter *p, redisReply *reply)
{
    bool ok = reply != NULL && reply->type != REDIS_REPLY_ERROR;
    if (reply != NULL && !ok)
        log_failure(p, reply->str);
    if (reply != NULL)
        freeReplyObject(reply);
    return ok;
}

/* A login for another server must not be sent to this one, so a new address needs a restart. */
static void reload_login(struct prefilter *p)
{
    char *url CLEANUP(memory_drop) = config_secret_read(p->url_file);
    char *authority = url != NULL ? strstr(url, "//") : NULL;
    struct prefilter fresh = {.port = 6379};
    if (authority != NULL && parse_authority(&fresh, authority + 2) &&
        strcmp(fresh.host, p->host) == 0 && fresh.port == p->port) {
        free(p->user);
        free(p->password);
        p->user = fresh.user;
        p->password = fresh.password;
    } else {
        free(fresh.user);
        free(fresh.password);
    }
    free(fresh.host);
}

static bool greet(struct prefilter *p)
{
    reload_login(p);
    int asked = 0;
    if (p->password != NULL && p->password[0] != '\0') {
        if (p->user[0] != '\0')
            append(p, "AUTH %s %s", p->user, p->password);
        else
            append(p, "AUTH %s", p->password);
        asked++;
    }
    if (p->database != 0) {
        append(p, "SELECT %d", p->database);
        asked++;
    }
    for (int i = 0; i < asked; i++)
        if (!reply_ok(p, next_reply(p)))
            return false;
    return true;
}

static bool connected(struct prefilter *p)
{
    if (p->redis != NULL)
        return true;
    if (p->closed_until_us > clock_mono_us())
        return false;
    struct timeval timeout = {p->timeout_us / CLOCK_SECOND, p->timeout_us % CLOCK_SECOND};
    p->redis = p->unix_socket ? redisConnectUnixWithTimeout(p->host, timeout)
                              : redisConnectWithTimeout(p->host, p->port, timeout);
    if (p->redis == NULL || p->redis->err != 0 || redisSetTimeout(p->redis, timeout) != REDIS_OK ||
        (p->tls != NULL && !redis_tls_connect(p->tls, p->redis->fd, p->host)) || !greet(p)) {
        trip(p);
        return false;
    }
    return true;
}

/* ---- keys ---- */

static void key_text(const struct prefilter *p, const struct prefilter_key *key, struct text *t)
{
    char run[UUID_TEXT_SIZE];
    text_reset(t);
    text_addf(t, "%srun:%s:%lld", p->prefix, uuid_format(key->run_id, run), (long long)key->epoch);
}

static void ask_take(struct prefilter *p, const struct prefilter_key *key, struct text *t)
{
    key_text(p, key, t);
    append(p, "SET %b %b NX PX %lld", t->p, t->n, key->token.p, key->token.n,
                       (long long)p->ttl_ms);
}

/* One pipeline of at most PIPELINE_MAX. Keys without an answer count as somebody else's: the
 * command may have been applied. False: Redis failed; *ret_done keys have their answer. */
static bool take_some(struct prefilter *p, const struct prefilter_key *keys, size_t n, bool *ret_go,
                      size_t *ret_done)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < n; i++)
        ask_take(p, &keys[i], &t);
    for (size_t i = 0; i < n; i++) {
        redisReply *reply = next_reply(p);
        if (reply == NULL || reply->type == REDIS_REPLY_ERROR) {
            reply_ok(p, reply);
            *ret_done = i;
            return false;
        }
        ret_go[i] = reply->type != REDIS_REPLY_NIL;
        metric_add(METRIC_PREFILTER, LABELS(ret_go[i] ? "won" : "lost"), 1);
        freeReplyObject(reply);
    }
    *ret_done = n;
    return true;
}

/* Redis does not answer: configuration says what that means. */
static void answer_for(const struct prefilter *p, size_t n, bool *ret_go)
{
    bool go = p->on_failure == REDIS_BYPASS;
    for (size_t i = 0; i < n; i++)
        ret_go[i] = go;
    metric_add(METRIC_PREFILTER, LABELS(go ? "bypassed" : "held"), n);
}

void prefilter_take(struct prefilter *p, const struct prefilter_key *keys, size_t n, bool *ret_go)
{
    if (p->off) {
        for (size_t i = 0; i < n; i++)
            ret_go[i] = true;
        return;
    }
    int64_t start_us = clock_mono_us();
    size_t at = 0;
    while (at < n && connected(p)) {
        size_t some = n - at > PIPELINE_MAX ? PIPELINE_MAX : n - at, done = 0;
        if (!take_some(p, keys + at, some, ret_go + at, &done)) {
            at += done;
            trip(p);
            break;
        }
        at += some;
        heal(p);
    }
    if (at < n)
        answer_for(p, n - at, ret_go + at);
    metric_observe(METRIC_PREFILTER_SECONDS, NO_LABELS,
                   (double)(clock_mono_us() - start_us) / (double)CLOCK_SECOND);
}

bool prefilter_connect(struct prefilter *p)
{
    return connected(p);
}

/* Reads one reply. A failure leaves *ret_not_nil alone. */
static bool exchange(struct prefilter *p, bool *ret_not_nil)
{
    redisReply *reply = next_reply(p);
    bool not_nil = reply != NULL && reply->type != REDIS_REPLY_NIL;
    if (!reply_ok(p, reply)) {
        trip(p);
        return false;
    }
    heal(p);
    *ret_not_nil = not_nil;
    return true;
}

bool prefilter_set(struct prefilter *p, const char *name, int64_t ttl_ms, bool *ret_won)
{
    append(p, "SET %s%s 1 NX PX %lld", p->prefix, name, (long long)(ttl_ms > 0 ? ttl_ms : 1));
    return exchange(p, ret_won);
}

bool prefilter_delete(struct prefilter *p, const char *name)
{
    bool answered;
    append(p, "DEL %s%s", p->prefix, name);
    return exchange(p, &answered);
}

/* ---- compare and delete, compare and extend ---- */

static bool load(struct prefilter *p, struct script *script)
{
    if (script->sha[0] != '\0')
        return true;
    append(p, "SCRIPT LOAD %s", script->text);
    redisReply *reply = next_reply(p);
    bool ok =
        reply != NULL && reply->type == REDIS_REPLY_STRING && reply->len == sizeof(script->sha) - 1;
    if (ok)
        memcpy(script->sha, reply->str, sizeof(script->sha));
    reply_ok(p, reply);
    return ok;
}

/* False: Redis failed. *ret_flushed: it had forgotten the script. */
static bool run_once(struct prefilter *p, struct script *script, const struct prefilter_key *keys,
                     size_t n, int64_t ttl_ms, bool *ret_flushed)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    if (!load(p, script))
        return false;
    for (size_t i = 0; i < n; i++) {
        key_text(p, &keys[i], &t);
        append(p, "EVALSHA %s 1 %b %b %lld", script->sha, t.p, t.n,
                           keys[i].token.p, keys[i].token.n, (long long)ttl_ms);
    }
    *ret_flushed = false;
    for (size_t i = 0; i < n; i++) {
        redisReply *reply = next_reply(p);
        if (reply == NULL)
            return false;
        *ret_flushed |= reply->type == REDIS_REPLY_ERROR && strncmp(reply->str, "NOSCRIPT", 8) == 0;
        freeReplyObject(reply);
    }
    return true;
}

/* After SCRIPT FLUSH the script is loaded anew and all are asked once more; asking twice changes
 * nothing. */
static bool run_some(struct prefilter *p, struct script *script, const struct prefilter_key *keys,
                     size_t n, int64_t ttl_ms)
{
    bool flushed;
    if (!run_once(p, script, keys, n, ttl_ms, &flushed))
        return false;
    if (!flushed)
        return true;
    script->sha[0] = '\0';
    return run_once(p, script, keys, n, ttl_ms, &flushed) && !flushed;
}

static void run_all(struct prefilter *p, struct script *script, const struct prefilter_key *keys,
                    size_t n, int64_t ttl_ms)
{
    if (p->off)
        return;
    for (size_t at = 0; at < n && connected(p);) {
        size_t some = n - at > PIPELINE_MAX ? PIPELINE_MAX : n - at;
        if (!run_some(p, script, keys + at, some, ttl_ms)) {
            trip(p);
            return;
        }
        at += some;
        heal(p);
    }
}

void prefilter_drop(struct prefilter *p, const struct prefilter_key *keys, size_t n)
{
    run_all(p, &p->drop, keys, n, 0);
}

void prefilter_extend(struct prefilter *p, const struct prefilter_key *keys, size_t n)
{
    run_all(p, &p->extend, keys, n, p->ttl_ms);
}

/* ---- for the drill ---- */

bool redis_place(const struct config *cfg, char *host, size_t size, char port[16])
{
    struct prefilter *p;
    if (cfg->redis.url[0] == '\0' || prefilter_open(cfg, &p) != OUTCOME_OK)
        return false;
    (void)snprintf(host, size, "%s", p->host);
    port[0] = '\0';
    if (!p->unix_socket)
        (void)snprintf(port, 16, "%d", p->port);
    prefilter_close(p);
    return true;
}

bool redis_ask(const struct config *cfg, const char *argv[], char *ret, size_t size)
{
    struct prefilter *p;
    if (cfg->redis.url[0] == '\0' || prefilter_open(cfg, &p) != OUTCOME_OK)
        return false;
    p->timeout_us = 2 * CLOCK_SECOND;
    int argc = 0;
    while (argv[argc] != NULL)
        argc++;
    if (connected(p)) {
        char *command = NULL;
        long long n = redisFormatCommandArgv(&command, argc, argv, NULL);
        append_formatted(p, command, n);
    }
    redisReply *reply = next_reply(p);
    prefilter_close(p);
    if (reply == NULL)
        return false;
    const char *line = reply->str != NULL ? reply->str : "";
    if (line[0] == '#' && strchr(line, '\n') != NULL)
        line = strchr(line, '\n') + 1;
    if (reply->type == REDIS_REPLY_INTEGER)
        (void)snprintf(ret, size, ":%lld", reply->integer);
    else
        (void)snprintf(ret, size, "%s%.*s", reply->type == REDIS_REPLY_ERROR ? "-" : "",
                       (int)strcspn(line, "\r\n"), line);
    freeReplyObject(reply);
    return true;
}
