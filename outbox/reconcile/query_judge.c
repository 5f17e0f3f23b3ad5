// outbox/reconcile/query_judge.c: what a remote's word about an operation in doubt is worth.
#include "outbox/reconcile/reconcile_int.h"

#include <string.h>

#include "base/text.h"
#include "base/url.h"
#include "outbox/adapters/http_response_int.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/omitted.h"

const char *finding_word(enum finding finding)
{
    static const char *const words[] = {
        [FOUND_SUCCEEDED] = "succeeded", [FOUND_FAILED] = "failed_final",
        [FOUND_ABSENT] = "absent",       [FOUND_FOREIGN] = "foreign",
        [FOUND_PENDING] = "pending",     [FOUND_NOTHING] = "unanswered",
    };
    return words[finding];
}

// ---- the address ----

const char *query_url(const struct config_tool *tool, const struct ledger_question *row,
                      struct arena *arena)
{
    static const char operation[] = "{operation_id}", remote[] = "{remote_id}";
    if (!span_is_null(row->poll_url)) { // checked again, because url may have changed since
        const char *url = http_url_on_origin(tool->url, arena_dup_text(arena, row->poll_url), arena);
        if (url != NULL) {
            return url;
        }
    }
    if (tool->query_url[0] == '\0') {
        return NULL;
    }
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    for (const char *at = tool->query_url; *at != '\0';) {
        if (strncmp(at, operation, sizeof operation - 1) == 0) {
            url_add_escaped(&t, row->external_key);
            at += sizeof operation - 1;
        } else if (strncmp(at, remote, sizeof remote - 1) == 0) {
            if (span_is_null(row->remote_id)) {
                return NULL;
            }
            url_add_escaped(&t, row->remote_id);
            at += sizeof remote - 1;
        } else {
            text_add_char(&t, *at++);
        }
    }
    return arena_dup_text(arena, text_span(&t));
}

// ---- what was found ----

static bool is_empty(const struct json_value *v)
{
    return v == NULL || json_is(v, JSON_NULL) || (json_is(v, JSON_BOOL) && !json_bool(v)) ||
           (json_is(v, JSON_ARRAY) && json_count(v) == 0);
}

// Does what is there hold all that was asked for? A remote may add members of its own.
static bool contains(const struct json_value *have, const struct json_value *want,
                     struct arena *arena)
{
    if (have == NULL || json_kind(have) != json_kind(want)) {
        return false;
    }
    if (json_is(want, JSON_OBJECT)) {
        for (struct json_iter it = json_iter(want); json_next(&it);) {
            if (!contains(json_get_span(have, it.key), it.value, arena)) {
                return false;
            }
        }
        return true;
    }
    return span_eq(canon_by_value(canon_write(have, arena), arena),
                   canon_by_value(canon_write(want, arena), arena));
}

static bool is_text(const struct json_value *found, const char *pointer, struct span want)
{
    const struct json_value *v = json_pointer(found, span_of(pointer), NULL);
    return json_is(v, JSON_STRING) && span_eq(json_text(v), want);
}

// Of that name, and ours? What differs, or NULL.
static const char *compare(const struct question *q, const struct json_value *found)
{
    const struct config_tool *tool = q->declared;
    if (!is_text(found, tool->tag, q->row.external_key)) {
        return "tag";
    }
    if (tool->owner[0] != '\0' && !is_text(found, tool->owner, span_of(tool->owner_is))) {
        return "owner";
    }
    const struct json_value *request = NULL;
    struct json_error error;
    if (tool->spec[0] == '\0') {
        return NULL;
    }
    if (!json_parse(q->row.request_body.text, NULL, q->arena, &request, &error)) {
        return "spec";
    }
    const struct json_value *want = json_pointer(request, span_of(tool->spec_is), NULL);
    const struct json_value *have = json_pointer(found, span_of(tool->spec), NULL);
    return want != NULL && contains(have, want, q->arena) ? NULL : "spec";
}

static void read_state(struct question *q, const struct json_value *found)
{
    static const enum finding findings[] = {[STATE_MISSING] = FOUND_NOTHING,
                                            [STATE_SUCCEEDED] = FOUND_SUCCEEDED,
                                            [STATE_FAILED] = FOUND_FAILED,
                                            [STATE_RUNNING] = FOUND_PENDING};
    q->finding = findings[resource_state_of(q->declared, found, q->arena)];
    if (q->finding == FOUND_PENDING) {
        q->evidence = evidence_with_state(q->evidence, q->outbox, q->declared, found, q->arena);
    }
}

static void note(struct question *q, const char *name, const char *text)
{
    q->evidence = evidence_with(q->evidence, name, span_of(text), q->arena);
}

void query_judge_found(struct question *q, const struct json_value *found)
{
    const char *differs =
        q->declared->capability == CAPABILITY_DETERMINISTIC_ID ? compare(q, found) : NULL;
    if (differs != NULL) {
        q->finding = FOUND_FOREIGN;
        note(q, "differs", differs);
        return;
    }
    q->finding = FOUND_SUCCEEDED;
    if (q->declared->state[0] != '\0') {
        read_state(q, found);
    }
    q->remote_id = judge_remote_id(found, q->row.declaration.text, &q->evidence, q->arena);
    q->result = judge_storable(found, SPAN_LIT(OMITTED_RESULT), q->arena);
}

// An answer that has no place for what was asked is not what the tool promised, and no word about
// the operation.
static void look_for_it(struct question *q, const struct json_value *body)
{
    const struct config_tool *tool = q->declared;
    if (tool->query_absent[0] != '\0' &&
        !is_empty(json_pointer(body, span_of(tool->query_absent), NULL))) {
        q->finding = FOUND_ABSENT;
        return;
    }
    size_t led = 0;
    struct span pointer = span_of(tool->query_found);
    const struct json_value *found = json_pointer(body, pointer, &led);
    const char *last = strrchr(tool->query_found, '/');
    bool has_place = last == NULL || led >= (size_t)(last - tool->query_found);
    if (found == NULL && !has_place) {
        q->finding = FOUND_NOTHING;
        note(q, "reading", "not_as_declared");
        return;
    }
    if (is_empty(found))
        q->finding = FOUND_ABSENT;
    else
        query_judge_found(q, found);
}

// Whether the status alone says that the job is done. With deterministic_id, only a document shows
// whose resource it is.
static bool needs_no_document(const struct config_tool *tool)
{
    return config_tool_succeeds_when_found(tool) && tool->query_found[0] == '\0' &&
           tool->query_absent[0] == '\0' && tool->capability != CAPABILITY_DETERMINISTIC_ID;
}

// The whole body is the result, so it is read as the response to a call is.
static void read_whole_body(struct question *q, const struct http_answer *answer, struct span raw)
{
    struct reading reading = http_read_body(q->declared, answer, raw, q->arena);
    q->finding = reading.problem == NULL ? FOUND_SUCCEEDED : FOUND_NOTHING;
    q->result = reading.problem == NULL ? reading.result : SPAN_NULL;
    if (reading.problem != NULL) {
        note(q, "reading", "not_as_declared");
        note(q, "detail", reading.problem);
    }
}

static void judge_found_status(struct question *q, const struct http_answer *received)
{
    const struct config_tool *tool = q->declared;
    const struct http_answer answer = http_in_utf8(received, q->arena);
    const struct json_value *body = http_body_json(&answer, q->arena);
    if (body != NULL) {
        look_for_it(q, body); // also in text/plain, where false or null must not mean success
        bool is_json = (tool->response == RESPONSE_AUTO || tool->response == RESPONSE_JSON) &&
                       (json_is(body, JSON_OBJECT) || json_is(body, JSON_ARRAY));
        if (q->finding == FOUND_SUCCEEDED && tool->query_found[0] == '\0' && !is_json) {
            read_whole_body(q, &answer, received->body);
        }
    } else if (answer.status == 303 && tool->capability != CAPABILITY_DETERMINISTIC_ID) {
        q->finding = FOUND_SUCCEEDED; // the status URL redirects to the resource
        q->result = SPAN_LIT("null");
    } else if (needs_no_document(tool)) {
        read_whole_body(q, &answer, received->body);
    } else {
        note(q, "reading", "not_as_declared");
    }
    if ((q->finding == FOUND_SUCCEEDED || q->finding == FOUND_FAILED) &&
        http_has_result_headers(q->declared)) {
        q->result = http_result(q->declared, &answer, q->result, q->arena);
    }
}

// Only a response that reports the job may move it. A redirect could lead to a login page.
static void follow_poll_header(struct question *q, const struct http_answer *answer)
{
    const struct config_tool *tool = q->declared;
    if (q->finding != FOUND_PENDING || span_of(tool->poll_header).n == 0 ||
        http_answer_header(answer, tool->poll_header).n == 0) {
        return;
    }
    const char *polled = query_url(tool, &q->row, q->arena);
    if (polled != NULL) {
        q->poll_url = http_poll_url(tool, polled, answer, &q->evidence, q->arena);
    }
}

void query_judge(struct question *q, const struct http_answer *answer)
{
    q->evidence = evidence_of_answer(answer, q->arena);
    q->finding = FOUND_NOTHING;
    q->retry_ms = (struct db_int){.is_null = true};
    if (answer->fault == HTTP_FAULT_TOO_LARGE && answer->status / 100 == 2) {
        q->retry_ms = (struct db_int){.v = OVERSIZED_AGAIN_MS};
    }
    if (answer->fault != HTTP_FAULT_NONE) {
        return;
    }
    int64_t wait_ms = http_retry_after_ms(answer);
    q->retry_ms = (struct db_int){.v = wait_ms, .is_null = wait_ms == 0};
    if (config_status_in(&q->declared->query_absent_statuses, answer->status)) {
        q->finding = FOUND_ABSENT;
    } else if (config_status_in(&q->declared->in_progress_statuses, answer->status)) {
        q->finding = FOUND_PENDING;
    } else if (config_status_in(&q->declared->query_found_statuses, answer->status)) {
        judge_found_status(q, answer);
    }
    follow_poll_header(q, answer);
}

static void limit_result(struct question *q)
{
    if ((q->finding == FOUND_SUCCEEDED || q->finding == FOUND_FAILED) &&
        q->result.n > (size_t)q->declared->max_response_bytes) {
        q->result = span_of(q->finding == FOUND_SUCCEEDED ? OMITTED_RESULT : OMITTED_FAILURE);
        q->evidence = evidence_with(q->evidence, "result_omitted", SPAN_LIT("too_large"), q->arena);
    }
}

struct arena *query_begin(struct question *q)
{
    struct arena *own = q->arena;
    q->arena = arena_new();
    return own;
}

void query_end(struct question *q, struct arena *own)
{
    limit_result(q);
    q->remote_id = arena_dup(own, q->remote_id);
    q->poll_url = arena_dup(own, q->poll_url);
    q->evidence = arena_dup(own, q->evidence);
    q->result = spool_keep(&q->spool, q->result, own);
    arena_free(q->arena);
    q->arena = own;
}

void question_free(struct question *q)
{
    spool_free(&q->spool);
    arena_free(q->arena);
}
