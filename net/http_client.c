// net/http_client.c: the loop (epoll around libcurl's multi socket interface, so that thousands of
// waiting requests cost nothing per turn) and the life of an exchange. What libcurl asks back while
// it works is in http_exchange.c.
#include "net/http_client.h"

#include <curl/curl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/transit.h"
#include "net/http_exchange_int.h"

enum {
    EVENTS_PER_TURN = 256,
    DEFER_MAX_MS = 5000, // so that one long download does not hold back the others
    EXTENSION_MAX_MS = 600000,
    IDLE_HANDLES_KEPT = 256, // easy handles that wait for the next request; making one costs 20 µs
};

struct http_client {
    CURLM *multi;
    int epoll_fd;
    int wake_fd;
    int64_t timer_us; // libcurl wants to be called then; -1: not
    struct http_exchange *active;
    size_t active_n;
    size_t deferred_n;
    bool read_large; // in this turn
    int64_t busy_us;
    int64_t expiry_us; // no request times out before then
    bool sending_stopped;
    CURL *idle[IDLE_HANDLES_KEPT];
    size_t idle_n;
};

static pthread_once_t curl_once = PTHREAD_ONCE_INIT;

static void curl_start(void)
{
    CHECK(curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK);
}

// ---- libcurl's wishes: which sockets to watch, when to call ----

static int on_socket(CURL *easy, curl_socket_t fd, int what, void *opaque, void *known)
{
    struct http_client *client = opaque;
    if (what == CURL_POLL_REMOVE) {
        (void)epoll_ctl(client->epoll_fd, EPOLL_CTL_DEL, fd, NULL);
        return 0;
    }
    http_exchange_uses(easy, fd);
    struct epoll_event event = {.data.fd = fd};
    event.events = ((what & CURL_POLL_IN) != 0 ? (uint32_t)EPOLLIN : 0U) |
                   ((what & CURL_POLL_OUT) != 0 ? (uint32_t)EPOLLOUT : 0U);
    if (known == NULL) {
        CHECK(epoll_ctl(client->epoll_fd, EPOLL_CTL_ADD, fd, &event) == 0);
        (void)curl_multi_assign(client->multi, fd, client);
    } else {
        CHECK(epoll_ctl(client->epoll_fd, EPOLL_CTL_MOD, fd, &event) == 0);
    }
    return 0;
}

static int on_timer(CURLM *multi, long timeout_ms, void *opaque)
{
    (void)multi;
    struct http_client *client = opaque;
    client->timer_us = timeout_ms < 0 ? -1 : clock_mono_us() + (int64_t)timeout_ms * 1000;
    return 0;
}

// ---- life of a client ----

enum outcome http_client_open(size_t max_connections, struct http_client **ret)
{
    CHECK(pthread_once(&curl_once, curl_start) == 0);
    struct http_client *client = memory_new(1, sizeof *client);
    client->timer_us = -1;
    client->multi = curl_multi_init();
    client->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    client->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    struct epoll_event event = {.events = EPOLLIN, .data.fd = client->wake_fd};
    if (client->multi == NULL || client->epoll_fd < 0 || client->wake_fd < 0 ||
        epoll_ctl(client->epoll_fd, EPOLL_CTL_ADD, client->wake_fd, &event) != 0) {
        http_client_close(client);
        return OUTCOME_INVALID;
    }
    CURLM *multi = client->multi;
    (void)curl_multi_setopt(multi, CURLMOPT_SOCKETFUNCTION, on_socket);
    (void)curl_multi_setopt(multi, CURLMOPT_SOCKETDATA, client);
    (void)curl_multi_setopt(multi, CURLMOPT_TIMERFUNCTION, on_timer);
    (void)curl_multi_setopt(multi, CURLMOPT_TIMERDATA, client);
    (void)curl_multi_setopt(multi, CURLMOPT_MAXCONNECTS, (long)max_connections);
    (void)curl_multi_setopt(multi, CURLMOPT_PIPELINING, (long)CURLPIPE_NOTHING);
    *ret = client;
    return OUTCOME_OK;
}

void http_client_close(struct http_client *client)
{
    if (client == NULL) {
        return;
    }
    client->sending_stopped = true;
    while (client->active != NULL) {
        http_client_cancel(client);
    }
    for (size_t i = 0; i < client->idle_n; i++) {
        curl_easy_cleanup(client->idle[i]);
    }
    if (client->multi != NULL) {
        (void)curl_multi_cleanup(client->multi);
    }
    if (client->epoll_fd >= 0) {
        (void)close(client->epoll_fd);
    }
    if (client->wake_fd >= 0) {
        (void)close(client->wake_fd);
    }
    free(client);
}

bool http_client_sending_stopped(const struct http_client *client)
{
    return client->sending_stopped;
}

void http_client_note_large_read(struct http_client *client)
{
    client->read_large = true;
}

int64_t http_client_busy_us(const struct http_client *client)
{
    return client->busy_us;
}

void http_client_add_busy(struct http_client *client, int64_t us)
{
    client->busy_us += us;
}

size_t http_client_in_flight(const struct http_client *client)
{
    return client->active_n;
}

// ---- life of an exchange ----

static CURL *take_easy(struct http_client *client)
{
    CURL *easy = client->idle_n > 0 ? client->idle[--client->idle_n] : curl_easy_init();
    CHECK(easy != NULL);
    return easy;
}

static void give_easy(struct http_client *client, CURL *easy)
{
    if (client->idle_n < IDLE_HANDLES_KEPT) {
        curl_easy_reset(easy);
        client->idle[client->idle_n++] = easy;
    } else {
        curl_easy_cleanup(easy);
    }
}

// Only a large response that is arriving may take longer than the claim of its call.
static int64_t deadline_of(const struct http_exchange *x)
{
    if (x->deferred || x->timeout_ms == 0) {
        return CLOCK_FOREVER;
    }
    int64_t plain_us = x->started_us + x->timeout_ms * CLOCK_MS;
    int64_t latest_us = plain_us + EXTENSION_MAX_MS * CLOCK_MS;
    if (x->body.n < VALUE_LARGE_BYTES || x->written_us == 0) {
        latest_us = MIN(latest_us, x->late_after_us);
    }
    return MAX(plain_us, MIN(latest_us, plain_us + x->client->busy_us - x->busy_before_us));
}

static void link_exchange(struct http_client *client, struct http_exchange *x)
{
    x->next = client->active;
    if (x->next != NULL) {
        x->next->prev = x;
    }
    client->active = x;
    client->active_n++;
    client->expiry_us = MIN(client->expiry_us, deadline_of(x));
}

static void unlink_exchange(struct http_client *client, struct http_exchange *x)
{
    if (x->prev != NULL) {
        x->prev->next = x->next;
    } else {
        client->active = x->next;
    }
    if (x->next != NULL) {
        x->next->prev = x->prev;
    }
    client->active_n--;
}

enum outcome http_client_start(struct http_client *client, const struct http_request *request,
                               http_done_fn *done, void *opaque)
{
    CURL *easy = take_easy(client);
    struct http_exchange *x = http_exchange_new(client, easy, request);
    if (x == NULL) {
        give_easy(client, easy);
        return OUTCOME_INVALID;
    }
    x->done = done;
    x->opaque = opaque;
    if (curl_multi_add_handle(client->multi, easy) != CURLM_OK) {
        http_exchange_free(x);
        give_easy(client, easy);
        return OUTCOME_INVALID;
    }
    link_exchange(client, x);
    return OUTCOME_OK;
}

// Removing the handle before its end closes its connection, and so resets it.
static void finish(struct http_client *client, struct http_exchange *x, CURLcode code)
{
    struct http_answer answer;
    client->deferred_n -= x->deferred ? 1 : 0;
    http_exchange_answer(x, x->deferred ? CURLE_OK : code, &answer);
    (void)curl_multi_remove_handle(client->multi, x->easy);
    unlink_exchange(client, x);
    x->done(x->opaque, &answer);
    CURL *easy = x->easy;
    http_exchange_free(x);
    give_easy(client, easy);
}

// Parsing a large response takes longer than reading it, and the other servers would wait
// meanwhile. It is therefore deferred until no large response has bytes to read.
static void reap(struct http_client *client)
{
    int left = 0;
    for (CURLMsg *m; (m = curl_multi_info_read(client->multi, &left)) != NULL;) {
        if (m->msg != CURLMSG_DONE) {
            continue;
        }
        struct http_exchange *x = NULL;
        (void)curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, (char **)&x);
        if ((m->data.result == CURLE_OK || x->is_enough) && x->body.n >= VALUE_LARGE_BYTES) {
            x->deferred = true;
            x->deferred_us = clock_mono_us();
            client->deferred_n++;
        } else {
            finish(client, x, m->data.result); // m is gone after this
        }
    }
}

static void finish_oldest_deferred(struct http_client *client)
{
    struct http_exchange *oldest = NULL;
    for (struct http_exchange *x = client->active; x != NULL; x = x->next) {
        if (x->deferred && (oldest == NULL || x->deferred_us < oldest->deferred_us)) {
            oldest = x;
        }
    }
    CHECK(oldest != NULL);
    if (!client->read_large || clock_mono_us() - oldest->deferred_us >= DEFER_MAX_MS * CLOCK_MS) {
        finish(client, oldest, CURLE_OK);
    }
}

static void expire(struct http_client *client, int64_t now_us)
{
    client->expiry_us = CLOCK_FOREVER;
    for (struct http_exchange *x = client->active, *next; x != NULL; x = next) {
        next = x->next;
        if (now_us < deadline_of(x)) {
            client->expiry_us = MIN(client->expiry_us, deadline_of(x));
        } else {
            (void)snprintf(x->error, sizeof x->error,
                           "%s timed out after %lld milliseconds with %zu bytes received",
                           x->passages > 0 ? "Operation" : "Connection",
                           (long long)((now_us - x->started_us) / CLOCK_MS), x->body.n);
            finish(client, x, CURLE_OPERATION_TIMEDOUT);
        }
    }
}

static void end_those(struct http_client *client, bool only_unsent, enum http_fault fault)
{
    for (struct http_exchange *x = client->active, *next; x != NULL; x = next) {
        next = x->next;
        if (!only_unsent || x->passages == 0) {
            x->fault = fault;
            finish(client, x, CURLE_ABORTED_BY_CALLBACK);
        }
    }
}

void http_client_stop_sending(struct http_client *client)
{
    client->sending_stopped = true;
    end_those(client, true, HTTP_FAULT_STOPPED);
}

void http_client_cancel(struct http_client *client)
{
    reap(client); // what has its answer keeps it
    end_those(client, false, HTTP_FAULT_CANCELLED);
}

void http_client_cancel_if(struct http_client *client, bool (*selects)(void *opaque))
{
    for (struct http_exchange *x = client->active, *next; x != NULL; x = next) {
        next = x->next;
        if (selects(x->opaque)) {
            x->fault = HTTP_FAULT_CANCELLED;
            finish(client, x, CURLE_ABORTED_BY_CALLBACK);
        }
    }
}

// ---- the loop ----

int http_client_fd(const struct http_client *client)
{
    return client->epoll_fd;
}

int64_t http_client_wait_us(const struct http_client *client)
{
    if (client->deferred_n > 0) {
        return 0;
    }
    int64_t next_us = MIN(client->timer_us < 0 ? CLOCK_FOREVER : client->timer_us,
                          client->active == NULL ? CLOCK_FOREVER : client->expiry_us);
    if (next_us == CLOCK_FOREVER) {
        return -1;
    }
    int64_t left = next_us - clock_mono_us();
    return left > 0 ? left : 0;
}

static int wait_ms(const struct http_client *client, int64_t timeout_us)
{
    int64_t left = http_client_wait_us(client);
    if (left >= 0 && (timeout_us < 0 || left < timeout_us)) {
        timeout_us = left;
    }
    if (timeout_us < 0) {
        return -1;
    }
    int64_t ms = (timeout_us + 999) / 1000;
    return ms > 60000 ? 60000 : (int)ms;
}

static void act(struct http_client *client, curl_socket_t fd, uint32_t events)
{
    int mask = ((events & (uint32_t)EPOLLIN) != 0 ? CURL_CSELECT_IN : 0) |
               ((events & (uint32_t)EPOLLOUT) != 0 ? CURL_CSELECT_OUT : 0) |
               ((events & (uint32_t)(EPOLLERR | EPOLLHUP)) != 0 ? CURL_CSELECT_ERR : 0);
    int running = 0;
    (void)curl_multi_socket_action(client->multi, fd, mask, &running);
}

void http_client_poll(struct http_client *client, int64_t timeout_us)
{
    struct epoll_event events[EVENTS_PER_TURN];
    client->read_large = false;
    int n = epoll_wait(client->epoll_fd, events, EVENTS_PER_TURN, wait_ms(client, timeout_us));
    int64_t now_us = clock_mono_us();
    if (now_us >= client->expiry_us) {
        expire(client, now_us); // first, so that a process that was frozen writes no more
    }
    for (int i = 0; i < n; i++) {
        if (events[i].data.fd == client->wake_fd) {
            uint64_t count = 0;
            (void)!read(client->wake_fd, &count, sizeof count);
        } else {
            act(client, events[i].data.fd, events[i].events);
            reap(client); // so that complete responses do not pile up in memory
        }
    }
    if (client->timer_us >= 0 && client->timer_us <= clock_mono_us()) {
        client->timer_us = -1;
        act(client, CURL_SOCKET_TIMEOUT, 0);
    }
    reap(client);
    bool busy = client->read_large || client->deferred_n > 0;
    if (client->deferred_n > 0) {
        finish_oldest_deferred(client);
    }
    client->busy_us += busy ? clock_mono_us() - now_us : 0;
}

void http_client_wake(struct http_client *client)
{
    uint64_t one = 1;
    (void)!write(client->wake_fd, &one, sizeof one);
}

static size_t append_body(char *data, size_t size, size_t n, void *text)
{
    text_add(text, data, size * n);
    return size * n;
}

bool http_get_local(uint16_t port, const char *path, long timeout_ms, struct text *ret)
{
    struct text url CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&url, "http://127.0.0.1:%u%s", port, path);
    CHECK(pthread_once(&curl_once, curl_start) == 0);
    CURL *easy = curl_easy_init();
    curl_easy_setopt(easy, CURLOPT_URL, url.p);
    curl_easy_setopt(easy, CURLOPT_PROXY, "");
    curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, timeout_ms);
    curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, append_body);
    curl_easy_setopt(easy, CURLOPT_WRITEDATA, ret);
    bool ok = curl_easy_perform(easy) == CURLE_OK;
    curl_easy_cleanup(easy);
    return ok;
}
