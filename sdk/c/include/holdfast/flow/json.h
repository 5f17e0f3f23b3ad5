/* Reads and writes JSON without changing the digits of a number.
 *
 * Programs read 19.90 with yyjson_get_real(), so it has to be a double. If writing that double
 * would give other digits, the original ones are kept in a table under the value's address. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_JSON_H
#define HOLDFAST_FLOW_JSON_H

/* Deeper than any value that the pod accepts. It bounds the recursion. */
#define HFI_MAX_DEPTH 200

HFI_PRIVATE bool hfi_equals(const char *left, const char *right)
{
    return strcmp(left, right) == 0;
}

/* The string in a field of an object, or "". */
HFI_PRIVATE const char *hfi_string_field(yyjson_val *object, const char *key)
{
    const char *string = yyjson_get_str(yyjson_obj_get(object, key));
    return string != NULL ? string : "";
}

/* The integer in a field of an object, or 0. */
HFI_PRIVATE int64_t hfi_integer_field(yyjson_val *object, const char *key)
{
    return yyjson_get_sint(yyjson_obj_get(object, key));
}

/* The Unix milliseconds of a field such as "2027-01-04T09:00:00.123456+01:00". */
HFI_PRIVATE int64_t hfi_time_field(yyjson_val *object, const char *key)
{
    enum { YEAR, MONTH, DAY, HOUR, MINUTE, SECOND, PARTS };
    const char *at = hfi_string_field(object, key);
    int64_t parts[PARTS] = {0};
    for (int i = 0; i < PARTS && *at != '\0'; i++) {
        if (i > 0)
            at++;
        for (; *at >= '0' && *at <= '9'; at++)
            parts[i] = parts[i] * 10 + (*at - '0');
    }
    int64_t ms = 0;
    if (*at == '.')
        at++;
    for (int64_t scale = 100; *at >= '0' && *at <= '9'; scale /= 10)
        ms += (*at++ - '0') * scale;
    if (strlen(at) >= strlen("+01:00")) {
        int64_t offset = strtol(at + 1, NULL, 10) * 60 + strtol(at + 4, NULL, 10);
        parts[MINUTE] -= *at == '-' ? -offset : offset;
    }
    /* In a year that begins in March, the leap day comes last. */
    int64_t year = parts[YEAR] - (parts[MONTH] < 3);
    int64_t month = (parts[MONTH] + 9) % 12;
    int64_t days = year * 365 + year / 4 - year / 100 + year / 400;
    days += (month * 306 + 5) / 10 + parts[DAY] - 719469;
    return (((days * 24 + parts[HOUR]) * 60 + parts[MINUTE]) * 60 + parts[SECOND]) * 1000 + ms;
}

/* ---- Reading ---- */

HFI_PRIVATE yyjson_doc *hfi_read(struct hfi_memory *memory, const char *json,
                                 yyjson_read_flag flags)
{
    /* Without YYJSON_READ_INSITU, yyjson does not write to its input. */
    return yyjson_read_opts((char *)json, strlen(json), flags, &memory->allocator, NULL);
}

/* Notes the digits of the numbers in `doc`, which was read from `json`. A document stores its
 * values in one array, so a second reading has each number's text at the same index. */
HFI_PRIVATE void hfi_keep_digits(struct hfi_memory *memory, yyjson_doc *doc, const char *json)
{
    yyjson_doc *texts = NULL;
    for (size_t i = 0; i < yyjson_doc_get_val_count(doc); i++) {
        yyjson_val *number = yyjson_doc_get_root(doc) + i;
        if (!yyjson_is_real(number))
            continue;
        if (texts == NULL)
            texts = hfi_read(memory, json, YYJSON_READ_NUMBER_AS_RAW);
        if (texts == NULL)
            return;
        const char *digits = yyjson_get_raw(yyjson_doc_get_root(texts) + i);
        char *written = yyjson_val_write_opts(number, 0, &memory->allocator, NULL, NULL);
        if (digits != NULL && written != NULL && !hfi_equals(digits, written))
            hfi_table_add(&memory->digits, memory, (uintptr_t)number, NULL,
                          (void *)hfi_copy_string(memory, digits));
        hfi_free(memory, written);
    }
    yyjson_doc_free(texts);
}

/* NULL unless `json` is valid. The value takes no more memory than it needs. */
HFI_PRIVATE yyjson_val *hfi_parse(struct hfi_memory *memory, const char *json)
{
    if (json == NULL)
        return NULL;
    yyjson_doc *roomy = hfi_read(memory, json, YYJSON_READ_BIGNUM_AS_RAW);
    yyjson_mut_doc *copy = yyjson_doc_mut_copy(roomy, &memory->allocator);
    yyjson_doc_free(roomy);
    yyjson_doc *compact = yyjson_mut_doc_imut_copy(copy, &memory->allocator);
    yyjson_mut_doc_free(copy);
    hfi_keep_digits(memory, compact, json);
    return yyjson_doc_get_root(compact);
}

/* Parses a text and frees it. */
HFI_PRIVATE yyjson_val *hfi_parse_text(struct hfi_text *text)
{
    yyjson_val *value = hfi_parse(text->memory, text->data);
    hfi_free(text->memory, text->data);
    return value;
}

/* ---- Writing ---- */

/* The noted digits of a number, or NULL. */
HFI_PRIVATE const char *hfi_digits(const struct hfi_memory *memory, yyjson_val *number)
{
    const void *digits = NULL;
    for (; memory != NULL && digits == NULL; memory = memory->parent)
        digits = hfi_table_get(&memory->digits, (uintptr_t)number, NULL);
    return (const char *)digits;
}

/* A copy in `doc` that is good only for writing: its numbers may be raw text. */
HFI_PRIVATE yyjson_mut_val *hfi_copy(const struct hfi_memory *memory, yyjson_mut_doc *doc,
                                     yyjson_val *value, int depth)
{
    const char *digits = yyjson_is_real(value) ? hfi_digits(memory, value) : NULL;
    if (digits != NULL)
        return yyjson_mut_raw(doc, digits);
    if (!yyjson_is_ctn(value) || depth == HFI_MAX_DEPTH)
        return yyjson_val_mut_copy(doc, value);
    yyjson_mut_val *copy = yyjson_is_arr(value) ? yyjson_mut_arr(doc) : yyjson_mut_obj(doc);
    yyjson_arr_iter items = yyjson_arr_iter_with(value);
    for (yyjson_val *item; (item = yyjson_arr_iter_next(&items)) != NULL;)
        yyjson_mut_arr_append(copy, hfi_copy(memory, doc, item, depth + 1));
    yyjson_obj_iter keys = yyjson_obj_iter_with(value);
    for (yyjson_val *key; (key = yyjson_obj_iter_next(&keys)) != NULL;) {
        yyjson_mut_val *field = hfi_copy(memory, doc, yyjson_obj_iter_get_val(key), depth + 1);
        yyjson_mut_obj_add(copy, yyjson_val_mut_copy(doc, key), field);
    }
    return copy;
}

/* Adds a value as JSON. One that JSON cannot express is a mistake of `subject`. */
HFI_PRIVATE void hfi_text_add_value(struct hfi_text *text, yyjson_val *value, const char *subject)
{
    struct hfi_memory *memory = text->memory;
    yyjson_mut_doc *doc = yyjson_mut_doc_new(&memory->allocator);
    yyjson_mut_val *copy = hfi_copy(memory, doc, value, 0);
    char *json = yyjson_mut_val_write_opts(copy, 0, &memory->allocator, NULL, NULL);
    yyjson_mut_doc_free(doc);
    if (json == NULL)
        hfi_set_error(memory->error, subject, "not JSON; use only UTF-8 and finite numbers");
    else
        hfi_text_add(text, json);
    hfi_free(memory, json);
}

/* The JSON of a value, or NULL after an error. The caller may free it early. */
HFI_PRIVATE char *hfi_write(struct hfi_memory *memory, yyjson_val *value, const char *subject)
{
    struct hfi_text text = hfi_text_new(memory);
    hfi_text_add_value(&text, value, subject);
    return text.data;
}

/* Adds `length` bytes as a JSON string. */
HFI_PRIVATE void hfi_text_add_quoted(struct hfi_text *text, const char *string, size_t length)
{
    size_t added = 0;
    hfi_text_add(text, "\"");
    for (size_t i = 0; i < length; i++) {
        unsigned byte = (unsigned char)string[i];
        if (byte >= ' ' && byte != '"' && byte != '\\')
            continue;
        char escape[8];
        (void)snprintf(escape, sizeof escape, "\\u%04x", byte);
        hfi_text_add_bytes(text, string + added, i - added);
        hfi_text_add(text, escape);
        added = i + 1;
    }
    hfi_text_add_bytes(text, string + added, length - added);
    hfi_text_add(text, "\"");
}

/* The length of the UTF-8 character at `at`, or 0 if there is no valid one. */
HFI_PRIVATE size_t hfi_character_length(const char *at)
{
    static const uint32_t smallest[] = {0, 0, 0x80, 0x800, 0x10000};
    unsigned char first = (unsigned char)*at;
    if (first < 0x80)
        return 1;
    if (first < 0xC0 || first > 0xF4)
        return 0;
    size_t length = 2;
    if (first >= 0xE0)
        length = first >= 0xF0 ? 4 : 3;
    uint32_t code = first & (0x7FU >> length);
    for (size_t i = 1; i < length; i++) {
        unsigned char next = (unsigned char)at[i];
        if ((next & 0xC0) != 0x80)
            return 0;
        code = code << 6 | (next & 0x3FU);
    }
    bool is_surrogate = code >= 0xD800 && code <= 0xDFFF;
    return code >= smallest[length] && code <= 0x10FFFF && !is_surrogate ? length : 0;
}

/* A copy of up to about `limit` bytes, with U+FFFD for each byte that is not UTF-8. Never NULL. */
HFI_PRIVATE const char *hfi_valid_text(struct hfi_memory *memory, const char *bytes, size_t limit)
{
    struct hfi_text text = hfi_text_new(memory);
    for (size_t i = 0; bytes[i] != '\0' && i < limit;) {
        size_t length = hfi_character_length(bytes + i);
        if (length > 0)
            hfi_text_add_bytes(&text, bytes + i, length);
        else
            hfi_text_add(&text, "\xEF\xBF\xBD");
        i += length > 0 ? length : 1;
    }
    return text.data != NULL ? text.data : "";
}

#endif
