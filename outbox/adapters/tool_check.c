// outbox/adapters/tool_check.c: the client of MCP servers, for one look at one of them.
#include "outbox/adapters/tool_check.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/uuid.h"
#include "outbox/adapters/mcp/mcp_int.h"

enum { CHILD_GRACE_MS = 2000 };

struct look {
    struct mcp_job job;
    struct tool_check *ret;
    bool over;
};

static const char *hint_word(enum mcp_hint hint)
{
    switch (hint) {
    case MCP_HINT_ABSENT:
        return "absent";
    case MCP_HINT_FALSE:
        return "false";
    case MCP_HINT_TRUE:
        return "true";
    }
    return "absent";
}

static void on_ready(struct mcp_job *job, struct mcp_server *server)
{
    struct look *look = job->opaque;
    const struct mcp_facts *facts = &server->facts;
    bool asks = job->tool->query || job->tool->capability == CAPABILITY_QUERY;
    *look->ret = (struct tool_check){
        .good = true,
        .revision = mcp_revision_word(server->revision),
        .lowered = mcp_facts_lower(facts, job->tool),
        .needs_task = facts->needs_task && !asks,
        .read_only = hint_word(facts->read_only),
        .destructive = hint_word(facts->destructive),
        .idempotent = hint_word(facts->idempotent),
    };
    look->over = true;
}

static void on_refused(struct mcp_job *job, const char *fault, const char *why, const char *said)
{
    struct look *look = job->opaque;
    (void)fault;
    (void)snprintf(look->ret->why, sizeof look->ret->why, said[0] == '\0' ? "%s" : "%s: \"%s\"",
                   why, said);
    look->over = true;
}

void tool_check_mcp(const struct config *config, const struct config_tool *tool,
                    struct tool_check *ret)
{
    struct mcp_engine engine;
    *ret = (struct tool_check){
        .revision = "", .read_only = "absent", .destructive = "absent", .idempotent = "absent"};
    struct look look = {.ret = ret};
    look.job = (struct mcp_job){.tool = tool,
                                .until_us = CLOCK_FOREVER,
                                .ready = on_ready,
                                .refused = on_refused,
                                .opaque = &look};
    if (!mcp_engine_open(config, 2, &engine)) {
        (void)snprintf(ret->why, sizeof ret->why, "too few descriptors");
        return;
    }
    struct oauth *oauth = engine.oauth = oauth_open(tool, 1);
    oauth_wait(oauth);
    mcp_server_take(mcp_engine_server(&engine, tool), &look.job);
    while (!look.over) { // opening has a time-out
        mcp_engine_turn(&engine, CLOCK_SECOND);
    }
    mcp_engine_close(&engine, CHILD_GRACE_MS * CLOCK_MS);
    oauth_close(oauth);
}

void tool_check_http(const struct config_tool *tool, const char *method, const char *url,
                     http_done_fn *done, void *opaque)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct oauth *oauth = oauth_open(tool, 1);
    oauth_wait(oauth);
    struct http_header_list list =
        http_tool_headers(oauth, tool, &(struct http_identities){0}, arena);
    oauth_close(oauth);
    const struct http_request request = {
        .method = method,
        .url = url,
        .headers = list.headers,
        .headers_n = list.n,
        .connect_timeout_ms = tool->connect_timeout_ms,
        .timeout_ms = tool->timeout_ms,
        .send_before_us = CLOCK_FOREVER,
        .late_after_us = CLOCK_FOREVER,
        .max_response_bytes = (size_t)tool->max_response_bytes,
    };
    struct http_client *http = NULL;
    if (list.no_token != NULL || http_client_open(2, &http) != OUTCOME_OK ||
        http_tool_start(http, tool, &request, done, opaque) != OUTCOME_OK) {
        const char *why =
            list.no_token != NULL ? list.no_token : "the address or a header cannot be used";
        done(opaque, &(struct http_answer){.fault = HTTP_FAULT_OTHER, .detail = why});
    }
    while (http != NULL && http_client_in_flight(http) > 0) {
        http_client_poll(http, CLOCK_SECOND);
    }
    http_client_close(http);
}

struct query_probe {
    struct question question;
    struct text *said;
    bool good;
};

// A service may refuse a remote_id that is not in its format, which shows nothing about the tool.
static const char *describe_undecided(struct query_probe *probe, int status)
{
    const struct config_tool *tool = probe->question.declared;
    bool declared = config_status_in(&tool->query_found_statuses, status);
    probe->good = declared || strstr(tool->query_url, "{remote_id}") != NULL;
    return probe->good ? "which leaves an operation unknown"
                       : "which is in neither query_found_statuses nor query_absent_statuses";
}

static void on_query_answer(void *opaque, const struct http_answer *answer)
{
    struct query_probe *probe = opaque;
    if (answer->fault != HTTP_FAULT_NONE) {
        text_addf(probe->said, "%s: %s", http_fault_word(answer->fault), answer->detail);
        return;
    }
    query_judge(&probe->question, answer);
    text_addf(probe->said, "status %d, ", answer->status);
    const char *wrong = NULL;
    switch (probe->question.finding) {
    case FOUND_ABSENT:
        probe->good = true;
        text_add_str(probe->said, "as declared");
        return;
    case FOUND_NOTHING:
        text_add_str(probe->said, describe_undecided(probe, answer->status));
        return;
    case FOUND_SUCCEEDED:
        wrong = "succeed";
        break;
    case FOUND_FAILED:
        wrong = "fail";
        break;
    case FOUND_PENDING:
        wrong = "count as running";
        break;
    case FOUND_FOREIGN:
        wrong = "count as another owner's";
        break;
    }
    text_addf(probe->said,
              "by which the operation would %s; describe \"not found\" with query_found, "
              "query_absent or query_absent_statuses",
              wrong);
}

bool tool_check_query(const struct config_tool *tool, struct text *ret_said)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    char random[UUID_TEXT_SIZE];
    struct span name =
        span_of(arena_printf(arena, "holdfast-check-%s", uuid_format(uuid_v4(), random)));
    struct query_probe probe = {.question = {.arena = arena, .declared = tool}, .said = ret_said};
    struct ledger_question *row = &probe.question.row;
    row->external_key = row->remote_id = name;
    row->request_body.text = row->declaration.text = SPAN_LIT("{}");
    tool_check_http(tool, "GET", query_url(tool, row, arena), on_query_answer, &probe);
    return probe.good;
}
