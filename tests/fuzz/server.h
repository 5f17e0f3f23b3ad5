#ifndef HOLDFAST_TESTS_FUZZ_SERVER_H
#define HOLDFAST_TESTS_FUZZ_SERVER_H

/* Bytes to the pod's HTTP server, as they come from a connection: whatever they are, it answers
 * with HTTP or closes, and serves the next one. */

#include <arpa/inet.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "net/http_server.h"
#include "schemas/messages/completion.h"

enum { ANSWER_MS = 10 };

static inline void fuzz_serve(void *opaque, const struct http_server_request *request,
                              struct http_server_answer *answer)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct completion c;
    struct span why = SPAN_NULL;
    (void)opaque;
    CHECK(http_server_method(request) != NULL && http_server_path(request) != NULL);
    const char *q = http_server_argument(request, "q");
    const char *h = http_server_header(request, "Authorization");
    bool good = completion_decode(http_server_body(request), arena, &c, &why);
    text_addf(answer->body, "%d %zu %zu\n", good, q == NULL ? 0 : strlen(q),
              h == NULL ? 0 : strlen(h));
}

static inline void fuzz_server(struct span bytes, struct arena *arena)
{
    static struct http_server *server;
    (void)arena;
    if (server == NULL)
        CHECK(http_server_open("127.0.0.1:0", fuzz_serve, NULL, &server, NULL) == OUTCOME_OK);
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(http_server_port(server))};
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct linger reset = {.l_onoff = 1, .l_linger = 0}; /* no port is kept waiting */
    CHECK(fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset)) == 0);
    CHECK(connect(fd, (struct sockaddr *)&to, sizeof(to)) == 0);
    char said[4096];
    (void)!send(fd, bytes.p, bytes.n, MSG_NOSIGNAL);
    (void)shutdown(fd, SHUT_WR);
    /* Half a request gets no answer. */
    struct pollfd readable = {.fd = fd, .events = POLLIN};
    ssize_t n = poll(&readable, 1, ANSWER_MS) == 1 ? recv(fd, said, sizeof(said), 0) : 0;
    CHECK(n <= 0 || (n >= 9 && memcmp(said, "HTTP/1.", 7) == 0));
    (void)close(fd);
}

#endif
