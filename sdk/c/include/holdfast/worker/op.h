/* One attempt or lookup of a call, and the outcomes that its function reports. */
#include "../worker.h"

#ifndef HOLDFAST_WORKER_OP_H
#define HOLDFAST_WORKER_OP_H

#define HFI_MAX_TEXT_BYTES 65536
#define HFI_MAX_REMOTE_ID_BYTES 1000

/* What hf_should_stop() asks. */
struct hfi_stop {
    struct holdfast_step step; /* first, so that the two can be cast. Only should_stop is set */
    int64_t deadline_ms;       /* a Unix time */
    const bool *stopping;      /* of the worker, or NULL; accessed atomically */
};

struct hfi_op {
    struct hf_op shown; /* first, so that the two can be cast */
    struct hfi_stop stop;
    struct hfi_scope scope;
    struct hfi_op *next; /* in the queue */

    void (*function)(struct hf_op *op);
    uint64_t id; /* of the pod's message */
    bool is_lookup;
    int64_t start_before_ms; /* a Unix time */

    bool is_invalid;      /* hf_valid() has rejected it */
    bool is_rejected_key; /* hf_reject_key() has */
};

HFI_PRIVATE struct hfi_op *hfi_op_of(struct hf_op *op)
{
    return (struct hfi_op *)op;
}

HFI_PRIVATE bool hfi_op_should_stop(struct holdfast_step *step)
{
    const struct hfi_stop *stop = (const struct hfi_stop *)step;
    return hfi_unix_ms() >= stop->deadline_ms ||
           (stop->stopping != NULL && __atomic_load_n(stop->stopping, __ATOMIC_RELAXED));
}

/* NULL if there is no memory. */
HFI_PRIVATE struct hfi_op *hfi_op_new(void)
{
    struct hfi_op *op = (struct hfi_op *)calloc(1, sizeof *op);
    if (op == NULL)
        return NULL;
    op->shown.hfi_values = hfi_scope_open(&op->scope);
    op->shown.doc = op->shown.hfi_values->doc;
    op->shown.reason = "";
    op->shown.detail = "the function returned without an outcome";
    op->stop.step.should_stop = hfi_op_should_stop;
    op->scope.invocation.step = &op->stop.step;
    op->start_before_ms = INT64_MAX;
    op->stop.deadline_ms = INT64_MAX;
    return op;
}

HFI_API void hf_op_free(struct hf_op *op)
{
    if (op != NULL)
        hfi_scope_close(&hfi_op_of(op)->scope);
    free(op);
}

HFI_API struct hf_op *hf_op_new(const char *format, ...)
{
    struct hfi_op *made = hfi_op_new();
    if (made == NULL)
        abort();
    struct hf_op *op = &made->shown;
    va_list arguments;
    va_start(arguments, format);
    op->request = hfi_build_json(&made->scope.pass, format, &arguments);
    va_end(arguments);
    if (op->request == NULL) {
        const char *mistake = hfi_scope_mistake(&made->scope);
        (void)fprintf(stderr, "hf_op_new: %s\n", mistake != NULL ? mistake : "an argument is NULL");
        abort();
    }
    op->tool = op->task_id = "test";
    op->tenant_id = "default";
    op->run_id = "00000000-0000-0000-0000-000000000001";
    op->key = op->operation_id = "default/00000000-0000-0000-0000-000000000001/test/1";
    op->traceparent = "";
    op->attempt = 1;
    return op;
}

/* A field of an object, or NULL if it is missing or null. */
HFI_PRIVATE yyjson_val *hfi_known_field(yyjson_val *object, const char *key)
{
    yyjson_val *field = yyjson_obj_get(object, key);
    return yyjson_is_null(field) ? NULL : field;
}

/* The pod's timeout is running, so a call may wait for a thread for only a quarter of it. A lookup
 * has no start_before_ms, and a pod of 0.10.0 sends no timeout_ms. */
HFI_PRIVATE void hfi_op_set_times(struct hfi_op *op, yyjson_val *call)
{
    int64_t now_ms = hfi_unix_ms();
    int64_t timeout_ms = hfi_integer_field(call, "timeout_ms");
    int64_t limit_ms = hfi_integer_field(call, "start_before_ms");
    if (timeout_ms > 0) {
        op->stop.deadline_ms = now_ms + timeout_ms;
        op->start_before_ms = now_ms + timeout_ms / 4;
    }
    if (limit_ms > 0 && limit_ms < op->start_before_ms)
        op->start_before_ms = limit_ms;
}

/* Reads the body of `invoke` or `lookup`. False if it is not JSON, or there is no memory. */
HFI_PRIVATE bool hfi_op_load(struct hfi_op *loaded, const char *json)
{
    struct hf_op *op = &loaded->shown;
    yyjson_val *call = hfi_scope_read(&loaded->scope, json);
    yyjson_val *undone = yyjson_obj_get(call, "undone");
    op->request = yyjson_obj_get(call, "request");
    op->key = hfi_string_field(call, "key");
    op->undone.request = yyjson_obj_get(undone, "request");
    op->undone.result = hfi_known_field(undone, "result");
    op->undone.key = yyjson_get_str(yyjson_obj_get(undone, "key"));
    op->undone.remote_id = yyjson_get_str(yyjson_obj_get(undone, "remote_id"));
    op->remote_id = yyjson_get_str(yyjson_obj_get(call, "remote_id"));
    op->tool = hfi_string_field(call, "tool");
    op->operation_id = hfi_string_field(call, "operation_id");
    op->tenant_id = hfi_string_field(call, "tenant_id");
    op->task_id = hfi_string_field(call, "task_id");
    op->run_id = hfi_string_field(call, "run_id");
    op->traceparent = hfi_string_field(call, "traceparent");
    op->attempt = hfi_integer_field(call, "attempt");

    hfi_op_set_times(loaded, call);
    return call != NULL && hfi_scope_mistake(&loaded->scope) == NULL;
}

/* ---- Outcomes ---- */

HFI_PRIVATE const char *hfi_op_text(struct hf_op *op, const char *text, const char *otherwise)
{
    struct hfi_memory *memory = &hfi_op_of(op)->scope.pass.memory;
    return text != NULL ? hfi_valid_text(memory, text, HFI_MAX_TEXT_BYTES) : otherwise;
}

HFI_PRIVATE void hfi_report(struct hf_op *op, enum hf_outcome outcome, const char *detail)
{
    hfi_op_of(op)->is_invalid = false;
    hfi_op_of(op)->is_rejected_key = false;
    op->outcome = outcome;
    op->result = NULL;
    op->reason = "";
    op->detail = hfi_op_text(op, detail, "");
    op->retry_ms = 0;
}

/* After a mistake, the function may have acted on a 0 or "" that was not in the request. Returns
 * whether the outcome stands. */
HFI_PRIVATE bool hfi_report_finding(struct hf_op *op, enum hf_outcome outcome)
{
    const char *mistake = hfi_scope_mistake(&hfi_op_of(op)->scope);
    hfi_report(op, mistake == NULL ? outcome : HF_UNKNOWN, mistake);
    return mistake == NULL;
}

HFI_API void hf_done(struct hf_op *op, yyjson_val *result)
{
    /* The copy outlives a document of the function's own. */
    struct hfi_memory *memory = &hfi_op_of(op)->scope.pass.memory;
    char *json = result != NULL ? hfi_write(memory, result, "the result") : NULL;
    yyjson_val *copy = hfi_parse(memory, result != NULL ? json : "null");
    hfi_free(memory, json);
    if (hfi_report_finding(op, HF_DONE))
        op->result = copy;
}

HFI_API void hf_reject(struct hf_op *op, const char *reason, const char *detail)
{
    hfi_report(op, HF_REJECTED, detail);
    op->reason = hfi_op_text(op, reason, "rejected");
}

HFI_API void hf_reject_key(struct hf_op *op, const char *reason, const char *detail)
{
    hf_reject(op, reason, detail);
    hfi_op_of(op)->is_rejected_key = true;
}

HFI_API void hf_not_sent(struct hf_op *op, const char *detail, int64_t ms)
{
    hfi_report(op, HF_NOT_SENT, detail);
    op->retry_ms = ms > 0 ? ms : 0;
}

HFI_API void hf_accept(struct hf_op *op, const char *remote_id, int64_t ms)
{
    if (remote_id != NULL && strlen(remote_id) > HFI_MAX_REMOTE_ID_BYTES)
        hfi_mistake(&hfi_op_of(op)->scope.pass, "hf_accept()", "remote_id exceeds 1000 bytes");
    if (!hfi_report_finding(op, HF_ACCEPTED))
        return;
    op->remote_id = hfi_op_text(op, remote_id, op->remote_id);
    op->retry_ms = ms > 0 ? ms : 0;
}

HFI_API void hf_absent(struct hf_op *op)
{
    (void)hfi_report_finding(op, HF_ABSENT);
}

HFI_API void hf_unknown(struct hf_op *op, const char *detail)
{
    hfi_report(op, HF_UNKNOWN, detail);
}

HFI_API bool hf_valid(struct hf_op *op)
{
    const char *mistake = hfi_scope_mistake(&hfi_op_of(op)->scope);
    if (mistake == NULL)
        return true;
    hf_reject(op, NULL, hf_format(op, "invalid request: %s", mistake));
    hfi_op_of(op)->is_invalid = true;
    return false;
}

#endif
