/* What worker.h and client.h share: a clock, and the value functions of flow.h, which need a pass
 * for their memory and their mistakes. flow.h does not include this file. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_SCOPE_H
#define HOLDFAST_FLOW_SCOPE_H

#include <time.h>

/* A pass without a handler. It must not move. */
struct hfi_scope {
    struct hfi_invocation invocation;
    struct hfi_pass pass;
};

HFI_PRIVATE struct hf *hfi_scope_open(struct hfi_scope *scope)
{
    hfi_invocation_open(&scope->invocation, NULL, NULL);
    hfi_pass_open(&scope->pass, &scope->invocation, NULL);
    return &scope->pass.shown;
}

HFI_PRIVATE void hfi_scope_close(struct hfi_scope *scope)
{
    hfi_memory_close(&scope->pass.memory);
    hfi_memory_close(&scope->invocation.memory);
}

/* The first failure of a getter or builder, or NULL. */
HFI_PRIVATE const char *hfi_scope_mistake(const struct hfi_scope *scope)
{
    if (scope->pass.unreadable.text[0] != '\0')
        return scope->pass.unreadable.text;
    return hfi_has_error(&scope->invocation) ? scope->invocation.error.text : NULL;
}

/* NULL unless `json` is valid. */
HFI_PRIVATE yyjson_val *hfi_scope_read(struct hfi_scope *scope, const char *json)
{
    yyjson_doc *doc = hfi_read(&scope->pass.memory, json, YYJSON_READ_BIGNUM_AS_RAW);
    hfi_keep_digits(&scope->pass.memory, doc, json);
    return yyjson_doc_get_root(doc);
}

HFI_PRIVATE int64_t hfi_unix_ms(void)
{
    struct timespec now = {0, 0};
    (void)timespec_get(&now, TIME_UTC);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* These begin with a pointer to their scope's `struct hf`. */
struct hf_op;
struct hf_answer;

HFI_PRIVATE struct hf *hfi_values_of_owner(const void *owner)
{
    return *(struct hf *const *)owner;
}

HFI_PRIVATE struct hf *hfi_values_of(struct hf *f)
{
    return f;
}

#ifdef __cplusplus
HFI_PRIVATE struct hf *hfi_values_of(const struct hf_op *op)
{
    return hfi_values_of_owner(op);
}

HFI_PRIVATE struct hf *hfi_values_of(const struct hf_answer *answer)
{
    return hfi_values_of_owner(answer);
}

#define HFI_VALUES(owner) hfi_values_of(owner)
#else
#define HFI_VALUES(owner)                                                                          \
    _Generic((owner),                                                                              \
        struct hf_op *: hfi_values_of_owner,                                                       \
        const struct hf_op *: hfi_values_of_owner,                                                 \
        const struct hf_answer *: hfi_values_of_owner,                                             \
        default: hfi_values_of)(owner)
#endif

#define hf_get_int(owner, ...) hf_get_int(HFI_VALUES(owner), __VA_ARGS__)
#define hf_get_double(owner, ...) hf_get_double(HFI_VALUES(owner), __VA_ARGS__)
#define hf_get_bool(owner, ...) hf_get_bool(HFI_VALUES(owner), __VA_ARGS__)
#define hf_get_string(owner, ...) hf_get_string(HFI_VALUES(owner), __VA_ARGS__)
#define hf_get_int_or(owner, ...) hf_get_int_or(HFI_VALUES(owner), __VA_ARGS__)
#define hf_get_double_or(owner, ...) hf_get_double_or(HFI_VALUES(owner), __VA_ARGS__)
#define hf_get_bool_or(owner, ...) hf_get_bool_or(HFI_VALUES(owner), __VA_ARGS__)
#define hf_get_string_or(owner, ...) hf_get_string_or(HFI_VALUES(owner), __VA_ARGS__)
#define hf_json(owner, ...) hf_json(HFI_VALUES(owner), __VA_ARGS__)
#define hf_format(owner, ...) hf_format(HFI_VALUES(owner), __VA_ARGS__)
#define hf_value(owner, ...) hf_value(HFI_VALUES(owner), __VA_ARGS__)
#define hf_should_stop(owner) hf_should_stop(HFI_VALUES(owner))

#endif
