/* Listens on a worker's TCP address, and serves its tunnels on one thread. */
#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"
#include "worker/gateway_int.h"

#define REPORT_US (60 * CLOCK_SECOND)
enum { MAX_ANONYMOUS = 64, MAX_TUNNELS = MAX_CONNECTIONS + MAX_ANONYMOUS, POLL_MS = 100 };

struct gateway {
    const struct worker *worker; /* only its configuration is read */
    SSL_CTX *tls;
    int listen_fd;
    int admitted[2]; /* carries descriptors from the thread to gateway_accept() */
    pthread_t thread;
    atomic_bool running, leaving;
    int64_t report_us, certificate_us;
    struct tunnel *tunnels[MAX_TUNNELS];
};

/* Reads the files for each connection, so that a renewed certificate needs no restart. */
static SSL *new_session(const struct gateway *g)
{
    const struct config_worker *config = g->worker->config;
    SSL *tls = SSL_new(g->tls);
    if (tls != NULL && SSL_use_certificate_chain_file(tls, config->cert_file) == 1 &&
        SSL_use_PrivateKey_file(tls, config->key_file, SSL_FILETYPE_PEM) == 1 &&
        SSL_check_private_key(tls) == 1)
        return tls;
    SSL_free(tls);
    return NULL;
}

static const char bad_files[] =
    "cert_file and key_file must be a readable PEM certificate and its unencrypted key";

static void report(struct gateway *g, const char *address, const char *detail)
{
    metric_add(METRIC_WORKER_HANDSHAKES_FAILED, LABELS(g->worker->config->name), 1);
    if (clock_mono_us() < g->report_us)
        return;
    g->report_us = clock_deadline_us(REPORT_US);
    log_event(LOG_WARN, "worker.not_authenticated", LOG_TEXT("worker", g->worker->config->name),
              LOG_TEXT("address", address), LOG_TEXT("detail", detail));
}

/* At the limit, the oldest connection without a token gives way. NULL: all have one. */
static struct tunnel **choose_slot(struct gateway *g)
{
    struct tunnel **unused = NULL, **oldest = NULL;
    size_t anonymous = 0;
    for (struct tunnel **t = g->tunnels; t < g->tunnels + MAX_TUNNELS; t++) {
        if (*t == NULL) {
            unused = t;
        } else if ((*t)->local.fd < 0) {
            anonymous++;
            if (oldest == NULL || (*t)->deadline_us < (*oldest)->deadline_us)
                oldest = t;
        }
    }
    return unused != NULL && anonymous < MAX_ANONYMOUS ? unused : oldest;
}

static bool accept_one(struct gateway *g)
{
    struct sockaddr_storage peer;
    socklen_t size = sizeof(peer);
    int fd = accept4(g->listen_fd, (struct sockaddr *)&peer, &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0)
        return false;
    char address[ADDRESS_SIZE] = "";
    (void)getnameinfo((struct sockaddr *)&peer, size, address, sizeof(address), NULL, 0,
                      NI_NUMERICHOST);
    struct tunnel **slot = choose_slot(g);
    SSL *tls = slot != NULL && g->tls != NULL ? new_session(g) : NULL;
    if (slot == NULL || (g->tls != NULL && tls == NULL)) {
        report(g, address, slot == NULL ? "too many connections" : bad_files);
        close(fd);
        return true;
    }
    tunnel_free(*slot);
    *slot = tunnel_new(fd, tls, g->worker);
    memcpy((*slot)->address, address, sizeof(address));
    return true;
}

/* poll() reports a hang-up even if no event is wanted, and the thread would spin. */
static struct pollfd watched(struct pollfd fd, bool for_hang_up)
{
    return fd.events != 0 || for_hang_up ? fd : (struct pollfd){.fd = -1};
}

static void note_certificate(struct gateway *g)
{
    if (g->tls == NULL || clock_mono_us() < g->certificate_us)
        return;
    g->certificate_us = clock_deadline_us(REPORT_US);
    SSL *tls = new_session(g);
    struct tm end;
    if (tls != NULL && ASN1_TIME_to_tm(X509_get0_notAfter(SSL_get_certificate(tls)), &end) == 1) {
        enum { WEEK_SECONDS = 7 * 86400 };
        const char *worker = g->worker->config->name;
        metric_set(METRIC_WORKER_CERTIFICATE_EXPIRY, LABELS(worker), (double)timegm(&end));
        if (timegm(&end) - clock_wall_us() / CLOCK_SECOND < WEEK_SECONDS)
            problem_note("worker.certificate_expires", LOG_TEXT("worker", worker));
    }
    SSL_free(tls);
}

/* A connection that has sent nothing is a load balancer's health check. */
static void report_failure(struct gateway *g, const struct tunnel *t)
{
    struct text detail CLEANUP(text_free) = TEXT_EMPTY;
    if (t->in.end > 0)
        text_add_str(&detail, "the connection presented no valid token");
    else if (t->tls_error != NULL)
        text_addf(&detail, "the TLS handshake failed: %s", t->tls_error);
    if (t->local.fd < 0 && detail.n > 0)
        report(g, t->address, detail.p);
}

static void *serve(void *argument)
{
    struct gateway *g = argument;
    for (bool accepts = true; atomic_load(&g->running);) {
        note_certificate(g);
        if (g->leaving && g->listen_fd >= 0) {
            close(g->listen_fd);
            g->listen_fd = -1;
        }
        struct pollfd fds[1 + 2 * MAX_TUNNELS], *next = fds;
        *next++ = (struct pollfd){.fd = accepts ? g->listen_fd : -1, .events = POLLIN};
        for (struct tunnel **t = g->tunnels; t < g->tunnels + MAX_TUNNELS; t++)
            if (*t != NULL) {
                *next++ = watched((*t)->network, false);
                *next++ = watched((*t)->local, !(*t)->closing);
            }
        (void)poll(fds, (nfds_t)(next - fds), POLL_MS);
        next = fds + 1;
        for (struct tunnel **t = g->tunnels; t < g->tunnels + MAX_TUNNELS; t++) {
            if (*t == NULL)
                continue;
            (*t)->network.revents = next++->revents;
            (*t)->local.revents = next++->revents;
            if (tunnel_serve(*t, g->worker, g->admitted[1]))
                continue;
            report_failure(g, *t);
            tunnel_free(*t);
            *t = NULL;
        }
        accepts = fds[0].revents == 0 || accept_one(g); /* without descriptors, skip a turn */
    }
    return NULL;
}

static const char *open_address(struct gateway *g)
{
    const struct config_worker *config = g->worker->config;
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found;
    int code = getaddrinfo(config->host, config->port, &hints, &found), on = 1;
    if (code != 0)
        return gai_strerror(code);
    int fd = g->listen_fd = socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    bool listens = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
                   bind(fd, found->ai_addr, found->ai_addrlen) == 0 && listen(fd, MAX_TUNNELS) == 0;
    const char *problem = listens ? NULL : strerror(errno);
    freeaddrinfo(found);
    return problem;
}

static bool prepare_tls(struct gateway *g)
{
    static char no_password[] = ""; /* OpenSSL would prompt for one */
    g->tls = SSL_CTX_new(TLS_server_method());
    CHECK(g->tls != NULL);
    SSL_CTX_set_min_proto_version(g->tls, TLS1_2_VERSION);
    SSL_CTX_set_session_cache_mode(g->tls, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_default_passwd_cb_userdata(g->tls, no_password);
    SSL_CTX_set_quiet_shutdown(g->tls, 1);
    SSL *trial = new_session(g);
    bool usable = trial != NULL;
    SSL_free(trial);
    return usable;
}

const char *gateway_open(struct worker *w)
{
    struct gateway *g = w->gateway = memory_new(1, sizeof(*g));
    g->worker = w;
    g->listen_fd = g->admitted[0] = g->admitted[1] = -1;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    if (config_worker_tokens(w->config, arena)[0] == '\0')
        return w->config->token_file[0] != '\0' ? "token_file must be a readable file with tokens "
                                                  "of 16 to 256 characters, one per line"
                                                : "a network address needs HOLDFAST_WORKER_TOKEN, "
                                                  "or the option token or token_file";
    metric_add(METRIC_WORKER_HANDSHAKES_FAILED, LABELS(w->config->name), 0);
    if (w->config->cert_file[0] != '\0' && !prepare_tls(g))
        return bad_files;
    const char *problem = open_address(g);
    if (problem != NULL)
        return problem;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, g->admitted) != 0)
        return strerror(errno);
    g->running = true;
    CHECK(thread_start(&g->thread, "worker-gateway", serve, g));
    return NULL;
}

int gateway_accept(const struct gateway *g)
{
    int fd;
    return g->admitted[0] >= 0 && read(g->admitted[0], &fd, sizeof(fd)) == sizeof(fd) ? fd : -1;
}

void gateway_stop_listening(struct gateway *g)
{
    if (g != NULL)
        g->leaving = true;
}

void gateway_close(struct gateway *g)
{
    if (g == NULL)
        return;
    if (atomic_exchange(&g->running, false))
        thread_join(g->thread);
    for (size_t i = 0; i < MAX_TUNNELS; i++)
        tunnel_free(g->tunnels[i]);
    for (int fd; (fd = gateway_accept(g)) >= 0;)
        close(fd);
    const int fds[] = {g->listen_fd, g->admitted[0], g->admitted[1]};
    for (size_t i = 0; i < COUNT_OF(fds); i++)
        if (fds[i] >= 0)
            close(fds[i]);
    SSL_CTX_free(g->tls);
    free(g);
}
