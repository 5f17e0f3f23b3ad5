// outbox/adapters/mcp/mcp_engine.c: the loop: libcurl's sockets and the children's pipes, waited
// for together.
#include "outbox/adapters/mcp/mcp_int.h"

#include <poll.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"

bool mcp_engine_open(const struct config *config, size_t max_connections, struct mcp_engine *ret)
{
    *ret = (struct mcp_engine){.config = config};
    return http_client_open(max_connections, &ret->http) == OUTCOME_OK;
}

struct mcp_server *mcp_engine_server(struct mcp_engine *engine, const struct config_tool *tool)
{
    for (struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        if (s->tool == tool) {
            return s;
        }
    }
    struct mcp_server *made = memory_new(1, sizeof *made);
    made->engine = engine;
    made->tool = tool;
    made->arena = arena_new();
    made->stdio.child = CHILD_NONE;
    made->next = engine->servers;
    engine->servers = made;
    return made;
}

static size_t count(const struct mcp_engine *engine)
{
    size_t n = 0;
    for (const struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        n++;
    }
    return n;
}

static void wait_for_some(struct mcp_engine *engine, int64_t timeout_us)
{
    struct pollfd *fds = memory_new(2 * count(engine) + 1, sizeof *fds);
    nfds_t n = 0;
    int64_t http_us = http_client_wait_us(engine->http);
    int64_t until = clock_deadline_us(http_us >= 0 && http_us < timeout_us ? http_us : timeout_us);
    fds[n++] = (struct pollfd){.fd = http_client_fd(engine->http), .events = POLLIN};
    for (const struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        if (s->stdio.child.pid <= 0) {
            continue;
        }
        int64_t next = mcp_stdio_next_us(s);
        until = next < until ? next : until;
        fds[n++] = (struct pollfd){.fd = s->stdio.child.out, .events = POLLIN};
        if (s->stdio.first != NULL || s->stdio.answers.n > 0) {
            fds[n++] = (struct pollfd){.fd = s->stdio.child.in, .events = POLLOUT};
        }
    }
    (void)poll(fds, n, clock_poll_ms(until));
    free(fds);
}

void mcp_engine_turn(struct mcp_engine *engine, int64_t timeout_us)
{
    wait_for_some(engine, timeout_us);
    http_client_poll(engine->http, 0);
    for (struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        mcp_stdio_turn(s);
        mcp_http_answer(s);
        mcp_server_expire_waiting(s);
        mcp_server_restart(s);
    }
}

void mcp_engine_stop_sending(struct mcp_engine *engine)
{
    for (struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        mcp_server_refuse_waiting(s, "stopped", "the pod stopped before the request was sent");
        mcp_stdio_stop_sending(s);
    }
    http_client_stop_sending(engine->http);
}

// Sessions are ended with a client of its own: the other one sends nothing any more.
static void end_sessions(struct mcp_engine *engine)
{
    struct http_client *http = NULL;
    if (http_client_open(count(engine), &http) != OUTCOME_OK) {
        return;
    }
    for (struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        if (mcp_is_http(s) && s->session_id != NULL) {
            mcp_http_delete(s, http);
        }
    }
    while (http_client_in_flight(http) > 0) { // each has a time-out
        http_client_poll(http, CLOCK_SECOND);
    }
    http_client_close(http);
}

void mcp_engine_close(struct mcp_engine *engine, int64_t grace_us)
{
    if (engine->http == NULL) {
        return;
    }
    mcp_engine_stop_sending(engine);
    http_client_cancel(engine->http);
    end_sessions(engine);
    for (struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        child_close_in(&s->stdio.child); // all at once, then each is waited for
    }
    while (engine->servers != NULL) {
        struct mcp_server *s = engine->servers;
        engine->servers = s->next;
        mcp_stdio_end(s, "cancelled", "the pod stopped", grace_us);
        arena_free(s->page);
        arena_free(s->arena);
        text_free(&s->answers);
        free(s);
    }
    http_client_close(engine->http);
    engine->http = NULL;
}
