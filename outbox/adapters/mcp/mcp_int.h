// outbox/adapters/mcp/mcp_int.h: inside of the client of MCP servers: one engine, on one thread,
// keeps one session (or child process) per tool and carries thousands of requests on it. Private to
// outbox.
//
// A request is sent at most once; whether it may have been sent is judged by the hook before the
// write (streamable HTTP) or by the first byte written (stdio).
#ifndef HOLDFAST_OUTBOX_ADAPTERS_MCP_MCP_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_MCP_MCP_INT_H

#include "base/supervisor.h"
#include "net/http_client.h"
#include "outbox/adapters/adapter.h"
#include "outbox/adapters/mcp/mcp_message_int.h"
#include "outbox/reconcile/reconcile_int.h"

struct mcp_server;
struct mcp_engine;

// ---- one request ----

struct mcp_reply {
    bool may_have_been_sent;
    bool whole;                       // an answer was read to its end, whatever it says
    const struct json_value *message; // the response with our id; NULL: none
    int status;                       // streamable HTTP: 0: none
    bool no_session; // proven: the server refused the session or revision, and executed nothing
    bool wrong_headers; // the server refused the request's headers, and executed nothing
    int64_t retry_after_ms;
    int64_t took_us;
    size_t bytes;           // of the answer's body
    struct span session_id; // of the answer's header, valid during the callback
    struct span evidence;   // in the exchange's arena
    const char *fault;      // its word
    const char *detail;
};

struct mcp_exchange {
    struct mcp_exchange *next;
    struct mcp_server *server;
    struct arena *arena;    // the owner's; the exchange lives in it
    int64_t id;             // 0: a notification
    unsigned session;       // of the server, when it was sent
    const char *session_id; // the name of it that was sent along; NULL: none
    enum mcp_revision revision; // of that session
    bool probe_succeeded;       // in that session; see mcp_http_probe()
    const char *method, *name;
    struct span text;                   // the message
    struct http_identities who;         // of a call
    const struct json_value *arguments; // mirrored into headers, where the server wants it
    struct span mirrored;               // mcp_http_mirrored() of them, when the call was sent
    int64_t started_us, deadline_us, send_before_us, late_after_us;
    size_t max_bytes;
    bool own_connection;
    bool copies_reply; // done() keeps no pointer into the message, so it is freed at once
    void (*done)(struct mcp_exchange *x, const struct mcp_reply *reply); // exactly once
    void *opaque;

    struct mcp_stream stream; // streamable HTTP
    size_t written;           // stdio: of the line
    int64_t written_us;       // stdio: it was written whole then
    int64_t busy_us;          // stdio: http_client_busy_us() when deadline_us was last extended
};

// Starts it. The server is open, or opening and this is a step of it.
void mcp_send(struct mcp_exchange *x);
void mcp_http_send(struct mcp_exchange *x);
// The headers that mirror these arguments, which may be NULL, as one text for comparison.
struct span mcp_http_mirrored(const struct mcp_server *server, const struct json_value *arguments,
                              struct arena *arena);
// Builds a request without any effect, whose response shows whether a session is alive. The caller
// sets `done` and sends it.
struct mcp_exchange *mcp_http_probe(struct mcp_server *server, enum mcp_revision revision,
                                    struct arena *arena);
// Sends what is to be answered to requests in streams; best effort, like the next one.
void mcp_http_answer(struct mcp_server *server);
// Ends a session; best effort, what comes of it is not looked at.
void mcp_http_delete(struct mcp_server *server, struct http_client *http);

// ---- stdio ----

struct mcp_stdio {
    struct text answers;               // ours, to requests of the server
    size_t answered;                   // bytes of them that are written
    struct mcp_exchange *first, *last; // to be written, in order
    struct mcp_exchange *flying;
    size_t unanswered_bytes; // since its last answer
    int64_t heard_us;        // its last line
    int64_t suspect_us;      // 0: not. It let a request pass in silence, and is asked for a sign
    struct mcp_late *late;   // calls whose time is over
    uint64_t *tasks;         // that it made: hashes of their names
    size_t tasks_n, tasks_room;
};
MUST_CHECK bool mcp_stdio_start(struct mcp_server *server);
void mcp_stdio_send(struct mcp_exchange *x);
// Writes, ends what is late. Thread: the engine's.
void mcp_stdio_turn(struct mcp_server *server);
// Not sent: what is not written yet.
void mcp_stdio_stop_sending(struct mcp_server *server);
// Ends what is under way under that fault, and kills the child.
void mcp_stdio_end(struct mcp_server *server, const char *fault, const char *detail);
// Prepares a running child for the next wait. Returns when something of it is late.
int64_t mcp_stdio_prepare(struct mcp_server *server);

// mcp_late.c: a call whose time is over is kept for some minutes: its answer, when it comes, is
// taken to the ledger.
void mcp_late_keep(struct mcp_exchange *x, const struct dispatch *d);
// False: no such call.
bool mcp_late_hear(struct mcp_stdio *s, int64_t id, struct span line);
// A child counts its tasks as it likes, so one is known to the child that made it only.
// A restarted child may reuse a task ID for another operation, so the operation must match too.
void mcp_task_made(struct mcp_stdio *s, struct span operation_id, struct span id);
bool mcp_task_is_ours(const struct mcp_stdio *s, struct span operation_id, struct span id);
void mcp_late_free(struct mcp_stdio *s);

// ---- servers ----

// What wants an open server. Lives in its owner's arena.
struct mcp_job {
    struct mcp_job *next;
    struct outbox *outbox;
    const struct config_tool *tool; // today's
    int64_t until_us;               // it does not wait longer
    void (*ready)(struct mcp_job *job, struct mcp_server *server);
    void (*refused)(struct mcp_job *job, const char *fault, const char *why,
                    const char *said); // nothing was sent; said: the server's words, or ""
    void *opaque;
};

enum mcp_state { MCP_CLOSED, MCP_OPENING, MCP_OPEN };
struct mcp_server {
    struct supervised process; // stdio; first, so that callbacks can cast
    struct mcp_server *next;
    struct mcp_engine *engine;
    const struct config_tool *tool;
    enum mcp_state state;
    unsigned session;    // counts them
    struct arena *arena; // of this one
    enum mcp_revision revision;
    const char *session_id; // NULL: none
    bool probe_succeeded;   // ping or server/discover has had a result in this session
    struct mcp_facts facts;
    int64_t listed_us;      // when the listing of these facts began
    int64_t facts_until_us; // a later job lists the tools again
    bool relisting;         // opening only repeats tools/list
    int64_t last_id;
    int64_t opening_until_us, again_us;
    char why[300];      // it could not be opened
    char said[150];     // its words to that; "": none
    struct arena *page; // of tools/list; NULL: none is asked for
    bool unauthorized;  // the last request got a 401, or had no access token
    bool skip_discover; // stdio: server/discover made the child hang or exit
    bool fallback_refused; // stdio: initialize got an error, so server/discover must be awaited
    bool restart;       // start a new child in the next turn
    int listed_pages;
    size_t listed_bytes;
    struct mcp_job *waiting, *waiting_last;
    struct mcp_stdio stdio;
    struct text answers; // streamable HTTP: to requests in its streams, a line each
};
bool mcp_is_http(const struct mcp_server *server);
// Ready at once, when the server is open, or refused.
void mcp_server_take(struct mcp_server *server, struct mcp_job *job);
// That session is over: the next job opens a new one.
void mcp_server_lost(struct mcp_server *server, unsigned session);
// Starts the new child that a fallback to `initialize` needs.
void mcp_server_restart(struct mcp_server *server);
// Those whose time is over.
void mcp_server_expire_waiting(struct mcp_server *server);
void mcp_server_refuse_waiting(struct mcp_server *server, const char *fault, const char *why);

// ---- engine ----

struct mcp_engine {
    const struct config *config;
    struct http_client *http;
    struct supervisor supervisor;
    struct oauth *oauth; // borrowed; set after mcp_engine_open
    struct mcp_server *servers;
    size_t flying; // exchanges sent and not done
};
MUST_CHECK bool mcp_engine_open(const struct config *config, size_t max_connections,
                                struct mcp_engine *ret);
struct mcp_server *mcp_engine_server(struct mcp_engine *engine, const struct config_tool *tool);
void mcp_engine_turn(struct mcp_engine *engine, int64_t timeout_us);
// Nothing is sent from here on.
void mcp_engine_stop_sending(struct mcp_engine *engine);
// Ends what is under way, then sessions and children, within about grace_us.
void mcp_engine_close(struct mcp_engine *engine, int64_t grace_us);

// ---- what is done with them ----

struct mcp;
struct mcp *mcp_open(struct outbox *outbox); // starts the thread. Thread: main
// Thread: reconcile. The question ends in the outbox's queue mcp_answered; once that is closed, it
// is forgotten.
void mcp_ask(struct mcp *mcp, struct question *q);
void mcp_begin_stop(struct mcp *mcp, int64_t until_us); // NULL is fine. Thread: dispatch
void mcp_end(struct mcp *mcp);                          // the same; ends the thread

// mcp_call.c: jobs out of a claim and out of a question.
struct mcp_job *mcp_call_job(struct dispatch *d);
struct mcp_job *mcp_question_job(struct question *q);

// mcp_judge.c: what a reply means. Pure but for the arena.
void mcp_judge(struct dispatch *d, const struct config_tool *tool, const struct mcp_reply *reply);
// Of a task: true: it is done, and its result is to be asked for (tasks/result).
bool mcp_judge_task(struct question *q, const struct mcp_reply *reply);
void mcp_judge_task_result(struct question *q, const struct mcp_reply *reply);

#endif
