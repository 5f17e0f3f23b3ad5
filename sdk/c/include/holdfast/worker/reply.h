/* Executes an operation, and writes its reply (sdk/worker-protocol.md, "Tool calls"). */
#include "../worker.h"

#ifndef HOLDFAST_WORKER_REPLY_H
#define HOLDFAST_WORKER_REPLY_H

#define HFI_MAX_RESULT_BYTES ((size_t)16 << 20)
#define HFI_MAX_RESULT_DEPTH 60

HFI_PRIVATE void hfi_call_function(struct hfi_op *op)
{
    const char *silence = op->shown.detail;
#ifdef __cpp_exceptions
    try {
        op->function(&op->shown);
    } catch (const std::exception &exception) {
        hfi_mistake(&op->scope.pass, "exception", exception.what());
    } catch (...) {
        hfi_mistake(&op->scope.pass, "exception", "of an unknown type");
    }
#else
    op->function(&op->shown);
#endif
    if (op->shown.detail == silence && hfi_scope_mistake(&op->scope) != NULL)
        hf_unknown(&op->shown, hfi_scope_mistake(&op->scope));
}

HFI_PRIVATE bool hfi_is_deeper_than(yyjson_val *value, int levels)
{
    if (!yyjson_is_ctn(value))
        return false;
    bool deeper = levels == 0;
    yyjson_arr_iter items = yyjson_arr_iter_with(value);
    for (yyjson_val *item; !deeper && (item = yyjson_arr_iter_next(&items)) != NULL;)
        deeper = hfi_is_deeper_than(item, levels - 1);
    yyjson_obj_iter keys = yyjson_obj_iter_with(value);
    for (yyjson_val *key; !deeper && (key = yyjson_obj_iter_next(&keys)) != NULL;)
        deeper = hfi_is_deeper_than(yyjson_obj_iter_get_val(key), levels - 1);
    return deeper;
}

HFI_PRIVATE void hfi_text_add_result(struct hfi_text *text, yyjson_val *result)
{
    size_t before = text->length;
    bool too_deep = hfi_is_deeper_than(result, HFI_MAX_RESULT_DEPTH);
    if (!too_deep)
        hfi_text_add_value(text, result, "the result");
    if (too_deep || text->length - before > HFI_MAX_RESULT_BYTES) {
        text->length = before;
        hfi_text_add(text, "{\"$result_too_large\":true}");
    }
}

/* Adds "key":"value". */
HFI_PRIVATE void hfi_text_add_field(struct hfi_text *text, const char *key, const char *value)
{
    hfi_text_add_quoted(text, key, strlen(key));
    hfi_text_add(text, ":");
    hfi_text_add_quoted(text, value, strlen(value));
}

HFI_PRIVATE void hfi_text_add_integer(struct hfi_text *text, int64_t number)
{
    char digits[24];
    (void)snprintf(digits, sizeof digits, "%" PRId64, number);
    hfi_text_add(text, digits);
}

HFI_PRIVATE const char *hfi_verb_of(const struct hfi_op *op)
{
    switch (op->shown.outcome) {
    case HF_DONE:
        return op->is_lookup ? "found" : "succeeded";
    case HF_REJECTED:
        if (op->is_invalid)
            return op->is_lookup ? "unknown" : "incompatible";
        return op->is_rejected_key && !op->is_lookup ? "rejected_again" : "rejected";
    case HF_NOT_SENT:
        return op->is_lookup ? "unknown" : "not_sent";
    case HF_ACCEPTED:
        return "accepted";
    case HF_ABSENT:
        return op->is_lookup ? "absent" : "unknown";
    case HF_UNKNOWN:
        break;
    }
    return "unknown";
}

HFI_PRIVATE void hfi_text_add_report(struct hfi_text *text, const struct hf_op *op)
{
    hfi_text_add(text, "{");
    if (op->outcome == HF_REJECTED) {
        hfi_text_add_field(text, "reason", op->reason);
        hfi_text_add(text, ",");
    }
    if (op->outcome == HF_NOT_SENT || op->outcome == HF_ACCEPTED) {
        hfi_text_add(text, "\"retry_after_ms\":");
        hfi_text_add_integer(text, op->retry_ms);
        hfi_text_add(text, ",");
    }
    if (op->outcome == HF_ACCEPTED && op->remote_id != NULL) {
        hfi_text_add_field(text, "remote_id", op->remote_id);
        hfi_text_add(text, ",");
    }
    hfi_text_add_field(text, "detail", op->detail);
    hfi_text_add(text, "}");
}

/* The line for the pod, which lives as long as the operation. NULL if there is no memory. */
HFI_PRIVATE const char *hfi_reply_of(struct hfi_op *op)
{
    struct hfi_error *error = &op->scope.invocation.error;
    error->text[0] = '\0'; /* the outcome has taken the function's mistakes into account */
    struct hfi_text line = hfi_text_new(&op->scope.pass.memory);
    hfi_text_add_integer(&line, (int64_t)op->id);
    hfi_text_add(&line, " ");
    hfi_text_add(&line, hfi_verb_of(op));
    hfi_text_add(&line, " ");
    if (op->shown.outcome == HF_DONE)
        hfi_text_add_result(&line, op->shown.result);
    else
        hfi_text_add_report(&line, &op->shown);
    hfi_text_add(&line, "\n");
    return error->text[0] == '\0' ? line.data : NULL;
}

#endif
