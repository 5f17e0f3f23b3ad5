#include "fence/redis_tls_int.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdlib.h>

#include "base/log.h"
#include "base/memory.h"

struct redis_tls {
    SSL_CTX *context;
    SSL *session;
};

struct redis_tls *redis_tls_new(const char *ca_file)
{
    struct redis_tls *tls = memory_new(1, sizeof *tls);
    tls->context = SSL_CTX_new(TLS_client_method());
    CHECK(tls->context != NULL);
    SSL_CTX_set_verify(tls->context, SSL_VERIFY_PEER, NULL);
    int loaded = ca_file[0] == '\0' ? SSL_CTX_set_default_verify_paths(tls->context)
                                    : SSL_CTX_load_verify_file(tls->context, ca_file);
    if (loaded != 1 || SSL_CTX_set_min_proto_version(tls->context, TLS1_2_VERSION) != 1) {
        log_event(LOG_ERROR, "redis.tls_failed",
                  LOG_TEXT("detail", "cannot load PEM certificates from redis.ca_file"));
        ERR_clear_error();
        redis_tls_free(tls);
        return NULL;
    }
    return tls;
}

void redis_tls_free(struct redis_tls *tls)
{
    if (tls == NULL)
        return;
    SSL_free(tls->session);
    SSL_CTX_free(tls->context);
    free(tls);
}

static bool expect_host(SSL *session, const char *host)
{
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session), host) == 1)
        return true;
    char *name = memory_copy_text(host);
    bool ok = SSL_set1_host(session, name) == 1 && SSL_set_tlsext_host_name(session, name) == 1;
    free(name);
    return ok;
}

bool redis_tls_connect(struct redis_tls *tls, int fd, const char *host)
{
    SSL_free(tls->session);
    tls->session = SSL_new(tls->context);
    CHECK(tls->session != NULL);
    if (expect_host(tls->session, host) && SSL_set_fd(tls->session, fd) == 1 &&
        SSL_connect(tls->session) == 1)
        return true;
    long verified = SSL_get_verify_result(tls->session);
    log_event(LOG_WARN, "redis.tls_failed",
              LOG_TEXT("detail", verified != X509_V_OK
                                     ? X509_verify_cert_error_string(verified)
                                     : "no TLS handshake; check the port and redis.timeout_ms"));
    ERR_clear_error(); // libpq shares this thread's error queue
    return false;
}

redisReply *redis_tls_exchange(struct redis_tls *tls, struct span commands, redisReader *reader)
{
    void *reply = NULL;
    size_t n = 0;
    bool ok = commands.n == 0 || SSL_write_ex(tls->session, commands.p, commands.n, &n) == 1;
    while (ok && redisReaderGetReply(reader, &reply) == REDIS_OK && reply == NULL) {
        char buffer[4096];
        ok = SSL_read_ex(tls->session, buffer, sizeof buffer, &n) == 1 &&
             redisReaderFeed(reader, buffer, n) == REDIS_OK;
    }
    if (!ok)
        ERR_clear_error();
    return reply;
}
