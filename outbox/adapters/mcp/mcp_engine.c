// outbox/adapters/mcp/mcp_engine.c: the loop: libcurl's sockets and the children's pipes, waited
// for together.
#include "outbox/adapters/mcp/mcp_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"

bool mcp_engine_open(const struct config *config, size_t max_connections, struct mcp_engine *ret)
{
    *ret = (struct mcp_engine){.config = config};
    if (http_client_open(max_connections, &ret->http) != OUTCOME_OK) {
        return false;
    }
    supervisor_init(&ret->supervisor);
    supervisor_watch(&ret->supervisor, http_client_fd(ret->http));
    return true;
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

void mcp_engine_turn(struct mcp_engine *engine, int64_t timeout_us)
{
    int64_t http_us = http_client_wait_us(engine->http);
    int64_t until = clock_deadline_us(http_us >= 0 && http_us < timeout_us ? http_us : timeout_us);
    for (struct mcp_server *s = engine->servers; s != NULL; s = s->next) {
        int64_t next = supervised_running(&s->process) ? mcp_stdio_prepare(s) : CLOCK_FOREVER;
        until = next < until ? next : until;
    }
    supervisor_poll(&engine->supervisor, until);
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
    supervisor_close(&engine->supervisor, grace_us, grace_us);
    while (engine->servers != NULL) {
        struct mcp_server *s = engine->servers;
        engine->servers = s->next;
        mcp_stdio_end(s, "cancelled", "the pod stopped");
        arena_free(s->page);
        arena_free(s->arena);
        text_free(&s->answers);
        free(s);
    }
    http_client_close(engine->http);
    engine->http = NULL;
}
