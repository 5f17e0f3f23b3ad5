/* The getters, which keep a value that is not there from becoming part of a request. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_VALUES_H
#define HOLDFAST_FLOW_VALUES_H

/* Suspends the pass. The problem is reported only if no action turns out to be open. */
HFI_PRIVATE void hfi_cannot_read(struct hfi_pass *pass, const char *subject, const char *problem)
{
    if (hfi_is_closed(pass))
        return;
    hfi_set_error(&pass->unreadable, subject, problem);
    hfi_suspend(pass);
}

HFI_PRIVATE bool hfi_is_int64(yyjson_val *value)
{
    const double exact_limit = 9007199254740992.0;
    if (yyjson_is_uint(value))
        return yyjson_get_uint(value) <= INT64_MAX;
    if (!yyjson_is_real(value))
        return yyjson_is_sint(value);
    double number = yyjson_get_real(value);
    if (!(number > -exact_limit && number < exact_limit))
        return false;
    double whole = (double)(int64_t)number;
    return whole <= number && whole >= number;
}

/* The field if it has the type, otherwise NULL. `problem` describes a field of another type. */
HFI_PRIVATE yyjson_val *hfi_field(struct hf *f, yyjson_val *value, const char *pointer,
                                  bool optional, bool (*has_type)(yyjson_val *),
                                  const char *problem)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    if (pointer == NULL || (*pointer != '/' && *pointer != '\0')) {
        hfi_mistake(pass, pointer != NULL ? pointer : "NULL", "a JSON pointer begins with /");
        return NULL;
    }
    yyjson_val *field = hf_get(value, pointer);
    if (has_type(field))
        return field;
    const char *subject = *pointer != '\0' ? pointer : "the value";
    if (value == NULL)
        hfi_cannot_read(pass, subject, "a getter was given NULL");
    else if (field == NULL && !optional)
        hfi_cannot_read(pass, subject, "the field is missing");
    else if (field != NULL && !(optional && yyjson_is_null(field)))
        hfi_cannot_read(pass, subject, problem);
    return NULL;
}

/* The value as a double, which may be rounded. False unless it is a number within that range. An
 * integer of more than 64 bits is read as text, so that it keeps its digits. */
HFI_PRIVATE bool hfi_read_double(yyjson_val *value, double *number)
{
    yyjson_doc *doc = NULL;
    if (yyjson_is_raw(value)) {
        doc = yyjson_read(yyjson_get_raw(value), yyjson_get_len(value), 0);
        value = yyjson_doc_get_root(doc);
    }
    bool is_number = yyjson_is_num(value);
    if (is_number)
        *number = yyjson_get_num(value);
    yyjson_doc_free(doc);
    return is_number;
}

HFI_PRIVATE bool hfi_is_number(yyjson_val *value)
{
    double number = 0;
    return hfi_read_double(value, &number);
}

/* yyjson forces its own functions inline, so their addresses cannot be used. */
HFI_PRIVATE bool hfi_is_bool(yyjson_val *value)
{
    return yyjson_is_bool(value);
}

HFI_PRIVATE bool hfi_is_string(yyjson_val *value)
{
    return yyjson_is_str(value);
}

HFI_PRIVATE int64_t hfi_get_int(struct hf *f, yyjson_val *value, const char *pointer, bool optional,
                                int64_t otherwise)
{
    yyjson_val *field = hfi_field(f, value, pointer, optional, hfi_is_int64, "not an integer");
    if (field == NULL)
        return otherwise;
    return yyjson_is_real(field) ? (int64_t)yyjson_get_real(field) : yyjson_get_sint(field);
}

HFI_API yyjson_val *hf_get(yyjson_val *value, const char *pointer)
{
    return yyjson_ptr_get(value, pointer);
}

HFI_API int64_t hf_get_int(struct hf *f, yyjson_val *value, const char *pointer)
{
    return hfi_get_int(f, value, pointer, false, 0);
}

HFI_API int64_t hf_get_int_or(struct hf *f, yyjson_val *value, const char *pointer,
                              int64_t otherwise)
{
    return hfi_get_int(f, value, pointer, true, otherwise);
}

HFI_API double hf_get_double(struct hf *f, yyjson_val *value, const char *pointer)
{
    yyjson_val *field = hfi_field(f, value, pointer, false, hfi_is_number, "not a number");
    double number = 0;
    return hfi_read_double(field, &number) ? number : 0;
}

HFI_API double hf_get_double_or(struct hf *f, yyjson_val *value, const char *pointer,
                                double otherwise)
{
    yyjson_val *field = hfi_field(f, value, pointer, true, hfi_is_number, "not a number");
    double number = 0;
    return hfi_read_double(field, &number) ? number : otherwise;
}

HFI_API bool hf_get_bool(struct hf *f, yyjson_val *value, const char *pointer)
{
    return yyjson_get_bool(hfi_field(f, value, pointer, false, hfi_is_bool, "not true or false"));
}

HFI_API bool hf_get_bool_or(struct hf *f, yyjson_val *value, const char *pointer, bool otherwise)
{
    yyjson_val *field = hfi_field(f, value, pointer, true, hfi_is_bool, "not true or false");
    return field != NULL ? yyjson_get_bool(field) : otherwise;
}

HFI_API const char *hf_get_string(struct hf *f, yyjson_val *value, const char *pointer)
{
    yyjson_val *field = hfi_field(f, value, pointer, false, hfi_is_string, "not a string");
    return field != NULL ? yyjson_get_str(field) : "";
}

HFI_API const char *hf_get_string_or(struct hf *f, yyjson_val *value, const char *pointer,
                                     const char *otherwise)
{
    yyjson_val *field = hfi_field(f, value, pointer, true, hfi_is_string, "not a string");
    return field != NULL ? yyjson_get_str(field) : otherwise;
}

HFI_API yyjson_val *hf_value(struct hf *f, yyjson_mut_val *value)
{
    return yyjson_doc_get_root(yyjson_mut_val_imut_copy(value, &hfi_pass_of(f)->memory.allocator));
}

#endif
