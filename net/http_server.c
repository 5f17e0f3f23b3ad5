// net/http_server.c: libmicrohttpd with one internal thread; a request is answered once its body
// was read whole.
#include "net/http_server.h"

#include <arpa/inet.h>
#include <microhttpd.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/c_locale.h"
#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"

enum {
    CONNECTIONS_MAX = 64,
    CONNECTIONS_SPARE = 16, // for those that come while others are being closed
    THREADS_MAX = 256,
    IDLE_SECONDS = 15, // before the first request, and during one
    // Between requests. A load balancer must close first, and Google's waits 600 s.
    KEEP_ALIVE_SECONDS = 620,
    BODY_SECONDS = 10, // from a request's head to the end of its body, however busy it looks
    US_PER_BODY_BYTE = 10, // added to that, so a large body may arrive at 100 kB/s
    BODY_BYTES_MAX = 1 << 20,
    // Bounds the request's head. Cookies are stored twice, and each argument takes 64 bytes more.
    CONNECTION_MEMORY = 192 * 1024,
    FEED_BLOCK = 16 * 1024,
};

struct place {
    struct MHD_Connection *connection; // NULL: free
    uint64_t since;                    // its last request's end, counted; 0: it is being closed
    bool busy; // a threaded server is answering it, so it must stay open
};

struct http_server {
    struct MHD_Daemon *daemon;
    http_server_fn *handler;
    void *opaque;
    uint16_t port;
    bool threaded;
    size_t connections_max;
    struct lock lock;     // of the fields below
    struct place *places; // connections_max + CONNECTIONS_SPARE
    uint64_t events;
    size_t open_n; // places that are not being closed
};

struct http_server_request {
    struct MHD_Connection *connection;
    const char *method;
    const char *path;
    struct text body;
    int64_t until_us;
    size_t max_body_bytes;
    bool too_large;
    bool is_whole;
    bool is_http10;
};

const char *http_server_method(const struct http_server_request *request)
{
    return request->method;
}

const char *http_server_path(const struct http_server_request *request)
{
    return request->path;
}

const char *http_server_client(const struct http_server_request *request, struct arena *arena)
{
    const struct sockaddr *address =
        MHD_get_connection_info(request->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)
            ->client_addr;
    char *text = arena_alloc(arena, NI_MAXHOST);
    socklen_t size =
        address->sa_family == AF_INET6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in);
    return getnameinfo(address, size, text, NI_MAXHOST, NULL, 0, NI_NUMERICHOST) == 0 ? text : "?";
}

const char *http_server_header(const struct http_server_request *request, const char *name)
{
    return MHD_lookup_connection_value(request->connection, MHD_HEADER_KIND, name);
}

struct header_search {
    const char *name, *value;
    size_t skip;
};

static enum MHD_Result match_header(void *opaque, enum MHD_ValueKind kind, const char *name,
                                    const char *value)
{
    (void)kind;
    struct header_search *search = opaque;
    if (strcasecmp(name, search->name) != 0 || search->skip-- > 0)
        return MHD_YES;
    search->value = value;
    return MHD_NO;
}

const char *http_server_nth_header(const struct http_server_request *request, const char *name,
                                   size_t n)
{
    struct header_search search = {.name = name, .skip = n};
    MHD_get_connection_values(request->connection, MHD_HEADER_KIND, match_header, &search);
    return search.value;
}

bool http_server_is_http10(const struct http_server_request *request)
{
    return request->is_http10;
}

const char *http_server_argument(const struct http_server_request *request, const char *name)
{
    const char *value = NULL;
    size_t n;
    if (MHD_lookup_connection_value_n(request->connection, MHD_GET_ARGUMENT_KIND, name,
                                      strlen(name), &value, &n) != MHD_YES)
        return NULL;
    return value != NULL ? value : ""; /* "?verbose" has no value, and is there */
}

struct span http_server_body(const struct http_server_request *request)
{
    return text_span(&request->body);
}

bool http_server_is_whole(const struct http_server_request *request)
{
    return request->is_whole;
}

bool http_server_is_too_large(const struct http_server_request *request)
{
    return request->too_large;
}

struct argument_list {
    struct http_argument *items;
    size_t n, max;
};

static enum MHD_Result add_argument(void *opaque, enum MHD_ValueKind kind, const char *name,
                                    const char *value)
{
    (void)kind;
    struct argument_list *list = opaque;
    if (list->n < list->max)
        list->items[list->n] = (struct http_argument){span_of(name), span_of(value ? value : "")};
    list->n++;
    return MHD_YES;
}

size_t http_server_arguments(const struct http_server_request *request, struct http_argument *ret,
                             size_t max)
{
    struct argument_list list = {ret, 0, max};
    MHD_get_connection_values(request->connection, MHD_GET_ARGUMENT_KIND, add_argument, &list);
    return list.n;
}

struct span http_server_unescape(char *text)
{
    return (struct span){text, MHD_http_unescape(text)};
}

static size_t on_escaped(void *opaque, struct MHD_Connection *connection, char *text)
{
    (void)connection;
    const struct http_server *server = opaque;
    return server->threaded ? strlen(text) : MHD_http_unescape(text);
}

const char *http_server_status_text(unsigned status)
{
    return MHD_get_reason_phrase_for(status);
}

static void add_header(struct MHD_Response *response, const char *name, const char *value)
{
    if (value != NULL) {
        (void)MHD_add_response_header(response, name, value);
    }
}

static bool is_closed(struct MHD_Connection *connection)
{
    struct pollfd peer = {
        .fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd,
        .events = POLLRDHUP};
    return poll(&peer, 1, 0) > 0;
}

bool http_server_is_closed(const struct http_server_request *request)
{
    return is_closed(request->connection);
}

struct feeding {
    struct http_server_feed feed;
    struct MHD_Connection *connection;
    struct text part;
    size_t sent;
    bool last;
};

static ssize_t feed_read(void *opaque, uint64_t position, char *buffer, size_t max)
{
    (void)position;
    struct feeding *f = opaque;
    while (f->sent == f->part.n) {
        if (f->last)
            return MHD_CONTENT_READER_END_OF_STREAM;
        text_reset(&f->part);
        f->sent = 0;
        f->last = !f->feed.next(f->feed.opaque, &f->part);
        if (f->part.n == 0 && is_closed(f->connection))
            return MHD_CONTENT_READER_END_WITH_ERROR;
    }
    size_t n = f->part.n - f->sent < max ? f->part.n - f->sent : max;
    memcpy(buffer, f->part.p + f->sent, n);
    f->sent += n;
    return (ssize_t)n;
}

static void feed_free(void *opaque)
{
    struct feeding *f = opaque;
    f->feed.close(f->feed.opaque);
    text_free(&f->part);
    free(f);
}

static struct MHD_Response *response_of(const struct http_server_request *request,
                                        const struct http_server_answer *answer)
{
    size_t n = answer->body->n;
    if (answer->feed.next == NULL)
        return MHD_create_response_from_buffer(n, text_take(answer->body), MHD_RESPMEM_MUST_FREE);
    text_free(answer->body);
    struct feeding *f = memory_new(1, sizeof *f);
    *f = (struct feeding){.feed = answer->feed, .connection = request->connection};
    struct MHD_Response *response = MHD_create_response_from_callback(
        MHD_SIZE_UNKNOWN, FEED_BLOCK, feed_read, f, feed_free);
    CHECK(response != NULL);
    add_header(response, "X-Accel-Buffering", "no"); // nginx would hold the parts back
    return response;
}

static enum MHD_Result answer_with(struct http_server *server, struct http_server_request *request)
{
    struct text body = TEXT_EMPTY;
    struct http_server_answer answer = {
        .status = 200, .content_type = "text/plain; charset=utf-8", .body = &body};
    if (request->too_large && !server->threaded) {
        answer.status = 413;
        text_addf(&body, "the request is too large: its body exceeds %zu MiB\n",
                  request->max_body_bytes >> 20);
    } else {
        server->handler(server->opaque, request, &answer);
    }
    if (answer.wants_body && !request->is_whole) {
        request->max_body_bytes = answer.max_body_bytes > 0 ? answer.max_body_bytes : BODY_BYTES_MAX;
        text_free(&body);
        return MHD_YES;
    }
    struct MHD_Response *response = response_of(request, &answer);
    if (response == NULL) {
        return MHD_NO;
    }
    add_header(response, "Content-Type", answer.content_type);
    add_header(response, "Allow", answer.allow);
    add_header(response, "WWW-Authenticate", answer.authenticate);
    add_header(response, "Retry-After", answer.retry_after);
    add_header(response, "Holdfast-Warning", answer.warning[0] != '\0' ? answer.warning : NULL);
    add_header(response, "X-Content-Type-Options", "nosniff");
    add_header(response, "Content-Security-Policy",
               answer.security_policy != NULL ? answer.security_policy
                                              : "default-src 'none'; frame-ancestors 'none'");
    add_header(response, "Cache-Control", "no-store");
    enum MHD_Result queued = MHD_queue_response(request->connection, answer.status, response);
    MHD_destroy_response(response);
    return queued;
}

static void mark_place(struct http_server *server, struct MHD_Connection *connection, bool busy)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct place *place = info == NULL ? NULL : info->socket_context;
    LOCK_SCOPE(&server->lock);
    if (place == NULL || place->since == 0)
        return;
    place->busy = busy && server->threaded;
    if (!busy)
        place->since = ++server->events;
}

// libmicrohttpd calls this for the head, for each part of the body, and once more at its end (size
// 0).
static enum MHD_Result on_request(void *opaque, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_size, void **state)
{
    (void)c_locale_enter(); /* the library has started this thread */
    struct http_server_request *request = *state;
    if (request == NULL) {
        request = memory_new(1, sizeof *request);
        request->connection = connection;
        request->method = method;
        request->path = url;
        request->until_us = clock_deadline_us(BODY_SECONDS * CLOCK_SECOND);
        request->is_http10 = strcmp(version, MHD_HTTP_VERSION_1_0) == 0;
        mark_place(opaque, connection, true);
        MHD_set_connection_option(connection, MHD_CONNECTION_OPTION_TIMEOUT, (unsigned)IDLE_SECONDS);
        *state = request;
        return answer_with(opaque, request);
    }
    if (*upload_size > 0) {
        if (clock_mono_us() > request->until_us) {
            return MHD_NO; // closes the connection
        }
        if (request->too_large || request->body.n + *upload_size > request->max_body_bytes) {
            request->too_large = true;
            text_free(&request->body);
        } else {
            text_add(&request->body, upload, *upload_size);
            request->until_us += (int64_t)*upload_size * US_PER_BODY_BYTE;
        }
        *upload_size = 0;
        return MHD_YES;
    }
    request->method = method;
    request->path = url;
    request->is_whole = true;
    return answer_with(opaque, request);
}

static void on_completed(void *opaque, struct MHD_Connection *connection, void **state,
                         enum MHD_RequestTerminationCode why)
{
    struct http_server_request *request = *state;
    mark_place(opaque, connection, false);
    if (why == MHD_REQUEST_TERMINATED_COMPLETED_OK)
        MHD_set_connection_option(connection, MHD_CONNECTION_OPTION_TIMEOUT,
                                  (unsigned)KEEP_ALIVE_SECONDS);
    if (request != NULL) {
        text_free(&request->body);
        free(request);
        *state = NULL;
    }
}

// Somebody who sends a byte now and then is never idle, and would keep its place for ever.
static void make_room(struct http_server *server)
{
    struct place *oldest = NULL;
    for (size_t i = 0; i < server->connections_max + CONNECTIONS_SPARE; i++) {
        struct place *place = &server->places[i];
        if (place->connection != NULL && place->since != 0 && !place->busy &&
            (oldest == NULL || place->since < oldest->since)) {
            oldest = place;
        }
    }
    const union MHD_ConnectionInfo *info =
        oldest == NULL
            ? NULL
            : MHD_get_connection_info(oldest->connection, MHD_CONNECTION_INFO_CONNECTION_FD);
    if (info != NULL) {
        oldest->since = 0;
        server->open_n--;
        (void)shutdown(info->connect_fd, SHUT_RDWR);
    }
}

static void on_connection(void *opaque, struct MHD_Connection *connection, void **context,
                          enum MHD_ConnectionNotificationCode what)
{
    struct http_server *server = opaque;
    struct place *place = *context;
    LOCK_SCOPE(&server->lock);
    if (what == MHD_CONNECTION_NOTIFY_CLOSED) {
        if (place != NULL) {
            server->open_n -= place->since != 0;
            *place = (struct place){.connection = NULL};
        }
        return;
    }
    if (server->open_n >= server->connections_max) {
        make_room(server);
    }
    for (size_t i = 0; i < server->connections_max + CONNECTIONS_SPARE; i++) {
        if (server->places[i].connection == NULL) {
            server->places[i] = (struct place){.connection = connection, .since = ++server->events};
            server->open_n++;
            *context = &server->places[i];
            return;
        }
    }
}

// "127.0.0.1:8080", "[::1]:8080". Names are not resolved: what is listened on should be visible in
// the configuration.
static bool parse_listen(const char *listen, struct sockaddr_storage *ret, socklen_t *ret_n)
{
    const char *colon = strrchr(listen, ':');
    if (colon == NULL || colon[1] == '\0') {
        return false;
    }
    char *end = NULL;
    long port = strtol(colon + 1, &end, 10);
    size_t host_n = (size_t)(colon - listen);
    char host[INET6_ADDRSTRLEN + 1];
    if (*end != '\0' || port < 0 || port > 65535) {
        return false;
    }
    bool v6 = host_n > 2 && listen[0] == '[' && listen[host_n - 1] == ']';
    if (v6) {
        listen++, host_n -= 2;
    }
    if (host_n >= sizeof host) {
        return false;
    }
    memcpy(host, listen, host_n);
    host[host_n] = '\0';
    memset(ret, 0, sizeof *ret);
    if (v6) {
        struct sockaddr_in6 in6 = {.sin6_family = AF_INET6, .sin6_port = htons((uint16_t)port)};
        bool good = inet_pton(AF_INET6, host, &in6.sin6_addr) == 1;
        memcpy(ret, &in6, sizeof in6);
        *ret_n = sizeof in6;
        return good;
    }
    struct sockaddr_in in = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    bool good = inet_pton(AF_INET, host, &in.sin_addr) == 1;
    memcpy(ret, &in, sizeof in);
    *ret_n = sizeof in;
    return good;
}

static int listen_on(const struct sockaddr_storage *address, socklen_t n)
{
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return -1;
    }
    int yes = 1;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    if (bind(fd, (const struct sockaddr *)address, n) != 0 || listen(fd, 128) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

static uint16_t port_of(int fd)
{
    struct sockaddr_storage bound = {0};
    socklen_t n = sizeof bound;
    if (getsockname(fd, (struct sockaddr *)&bound, &n) != 0) {
        return 0;
    }
    in_port_t port;
    if (bound.ss_family == AF_INET6) {
        struct sockaddr_in6 in6;
        memcpy(&in6, &bound, sizeof in6);
        port = in6.sin6_port;
    } else {
        struct sockaddr_in in;
        memcpy(&in, &bound, sizeof in);
        port = in.sin_port;
    }
    return ntohs(port);
}

static enum outcome refuse(const char **ret_reason, const char *reason)
{
    if (ret_reason != NULL) {
        *ret_reason = reason;
    }
    return OUTCOME_INVALID;
}

static void server_free(struct http_server *server)
{
    lock_destroy(&server->lock);
    free(server->places);
    free(server);
}

static enum outcome open_server(const char *listen, unsigned threads, http_server_fn *handler,
                                void *opaque, struct http_server **ret, const char **ret_reason)
{
    bool threaded = threads > 0;
    struct sockaddr_storage address;
    socklen_t n = 0;
    if (!parse_listen(listen, &address, &n)) {
        return refuse(ret_reason, "not an address and port, as in 127.0.0.1:8080 or [::1]:8080");
    }
    int fd = listen_on(&address, n);
    if (fd < 0) {
        return refuse(ret_reason,
                      "cannot listen on the address: it is in use or not local");
    }
    struct http_server *server = memory_new(1, sizeof *server);
    server->handler = handler;
    server->opaque = opaque;
    server->threaded = threaded;
    server->connections_max = threaded ? threads : CONNECTIONS_MAX;
    server->places = memory_new(server->connections_max + CONNECTIONS_SPARE, sizeof(struct place));
    lock_init(&server->lock);
    unsigned mode = threaded ? MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION
                             : MHD_USE_EPOLL_INTERNAL_THREAD;
    server->port = port_of(fd);
    server->daemon = MHD_start_daemon(
        mode | MHD_USE_ITC | (address.ss_family == AF_INET6 ? MHD_USE_IPv6 : 0U),
        0, NULL, NULL, on_request, server, MHD_OPTION_LISTEN_SOCKET, fd,
        MHD_OPTION_NOTIFY_COMPLETED, on_completed, server, MHD_OPTION_NOTIFY_CONNECTION,
        on_connection, server, MHD_OPTION_CONNECTION_LIMIT,
        (unsigned)(server->connections_max + CONNECTIONS_SPARE),
        MHD_OPTION_UNESCAPE_CALLBACK, on_escaped, server, MHD_OPTION_CONNECTION_TIMEOUT,
        (unsigned)IDLE_SECONDS, MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONNECTION_MEMORY,
        MHD_OPTION_END);
    if (server->daemon == NULL) {
        (void)close(fd);
        server_free(server);
        return refuse(ret_reason, "the server thread could not be started");
    }
    *ret = server;
    return OUTCOME_OK;
}

enum outcome http_server_open(const char *listen, http_server_fn *handler, void *opaque,
                              struct http_server **ret, const char **ret_reason)
{
    return open_server(listen, 0, handler, opaque, ret, ret_reason);
}

enum outcome http_server_open_threaded(const char *listen, unsigned extra, http_server_fn *handler,
                                       void *opaque, struct http_server **ret,
                                       const char **ret_reason)
{
    return open_server(listen, THREADS_MAX + extra, handler, opaque, ret, ret_reason);
}

uint16_t http_server_port(const struct http_server *server)
{
    return server->port;
}

void http_server_close(struct http_server *server)
{
    if (server == NULL) {
        return;
    }
    MHD_stop_daemon(server->daemon);
    server_free(server);
}
