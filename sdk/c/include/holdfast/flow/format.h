/* hf_format() and hf_json(), and the reader of printf conversions that they share. */
#include "../flow.h"

#ifndef HOLDFAST_FLOW_FORMAT_H
#define HOLDFAST_FLOW_FORMAT_H

/* A conversion such as %-8.2f, with its argument. */
struct hfi_conversion {
    char text[24]; /* shortened if need be */
    size_t length;
    bool padded;   /* it has flags or a width */
    int precision; /* negative if it has none */
    char modifier; /* the length modifier, with H for hh and q for ll; or NUL */
    char type;
    intmax_t integer;
    uintmax_t natural;
    double real;
    const void *pointer;
};

/* Several of these types are the same on any one platform. */
// NOLINTBEGIN(bugprone-branch-clone)
HFI_PRIVATE intmax_t hfi_signed_argument(char modifier, va_list *arguments)
{
    switch (modifier) {
    case 'H':
        return (signed char)va_arg(*arguments, int);
    case 'h':
        return (short)va_arg(*arguments, int);
    case 'l':
        return va_arg(*arguments, long);
    case 'q':
        return va_arg(*arguments, long long);
    case 'j':
        return va_arg(*arguments, intmax_t);
    case 'z':
    case 't':
        return va_arg(*arguments, ptrdiff_t);
    default:
        return va_arg(*arguments, int);
    }
}

HFI_PRIVATE uintmax_t hfi_unsigned_argument(char modifier, va_list *arguments)
{
    switch (modifier) {
    case 'H':
        return (unsigned char)va_arg(*arguments, unsigned);
    case 'h':
        return (unsigned short)va_arg(*arguments, unsigned);
    case 'l':
        return va_arg(*arguments, unsigned long);
    case 'q':
        return va_arg(*arguments, unsigned long long);
    case 'j':
        return va_arg(*arguments, uintmax_t);
    case 'z':
    case 't':
        return va_arg(*arguments, size_t);
    default:
        return va_arg(*arguments, unsigned);
    }
}
// NOLINTEND(bugprone-branch-clone)

HFI_PRIVATE bool hfi_is_one_of(char character, const char *set)
{
    return character != '\0' && strchr(set, character) != NULL;
}

/* Reads a width or precision at *at, which moves past it. */
HFI_PRIVATE int hfi_read_count(const char **at, va_list *arguments)
{
    if (**at == '*') {
        ++*at;
        return va_arg(*arguments, int);
    }
    int count = 0;
    for (; **at >= '0' && **at <= '9'; ++*at)
        count = count < INT_MAX / 20 ? count * 10 + (**at - '0') : count;
    return count;
}

/* False if the type is unknown. The remaining arguments can then no longer be read. */
HFI_PRIVATE bool hfi_read_argument(struct hfi_conversion *conversion, va_list *arguments)
{
    if (hfi_is_one_of(conversion->type, "di"))
        conversion->integer = hfi_signed_argument(conversion->modifier, arguments);
    else if (hfi_is_one_of(conversion->type, "uoxX"))
        conversion->natural = hfi_unsigned_argument(conversion->modifier, arguments);
    else if (hfi_is_one_of(conversion->type, "fFgGeEaA") && conversion->modifier == 'L')
        conversion->real = (double)va_arg(*arguments, long double);
    else if (hfi_is_one_of(conversion->type, "fFgGeEaA"))
        conversion->real = va_arg(*arguments, double);
    else if (hfi_is_one_of(conversion->type, "spn"))
        conversion->pointer = va_arg(*arguments, const void *);
    else if (conversion->type == 'c')
        conversion->integer = va_arg(*arguments, int);
    else
        return hfi_is_one_of(conversion->type, "%m");
    return true;
}

/* Reads the conversion that begins at `percent`, and returns like hfi_read_argument(). */
HFI_PRIVATE bool hfi_read_conversion(const char *percent, va_list *arguments,
                                     struct hfi_conversion *conversion)
{
    memset(conversion, 0, sizeof *conversion);
    const char *at = percent + 1 + strspn(percent + 1, "-+ #0'");
    (void)hfi_read_count(&at, arguments);
    conversion->padded = at > percent + 1;
    conversion->precision = -1;
    if (*at == '.') {
        at++;
        conversion->precision = hfi_read_count(&at, arguments);
    }
    if (hfi_is_one_of(*at, "hljztL"))
        conversion->modifier = *at++;
    if (hfi_is_one_of(*at, "hl") && *at == conversion->modifier)
        conversion->modifier = *at++ == 'h' ? 'H' : 'q';
    conversion->type = *at;
    conversion->length = (size_t)(at - percent) + (*at != '\0');
    (void)snprintf(conversion->text, sizeof conversion->text, "%.*s", (int)conversion->length,
                   percent);
    return hfi_read_argument(conversion, arguments);
}

/* ---- hf_format() ---- */

HFI_PRIVATE bool hfi_has_null_string(const char *format, va_list *arguments)
{
    struct hfi_conversion conversion;
    for (const char *at = format; (at = strchr(at, '%')) != NULL; at += conversion.length) {
        if (!hfi_read_conversion(at, arguments, &conversion))
            return false;
        if (conversion.type == 's' && conversion.pointer == NULL)
            return true;
    }
    return false;
}

HFI_API const char *hf_format(struct hf *f, const char *format, ...)
{
    struct hfi_pass *pass = hfi_pass_of(f);
    va_list arguments;
    va_start(arguments, format);
    bool lacks_string = hfi_has_null_string(format, &arguments);
    va_end(arguments);
    if (lacks_string) {
        hfi_cannot_read(pass, format, "the argument of %s is NULL");
        return "";
    }

    va_start(arguments, format);
    int length = vsnprintf(NULL, 0, format, arguments);
    va_end(arguments);
    char *text = length >= 0 ? HFI_NEW(&pass->memory, char, (size_t)length + 1) : NULL;
    if (text == NULL) {
        hfi_mistake(pass, format, "cannot be formatted");
        return "";
    }
    va_start(arguments, format);
    (void)vsnprintf(text, (size_t)length + 1, format, arguments);
    va_end(arguments);
    return text;
}

/* ---- hf_json() ---- */

HFI_PRIVATE bool hfi_is_json_conversion(const struct hfi_conversion *conversion)
{
    if (conversion->padded || conversion->modifier == 'L')
        return false;
    if (hfi_is_one_of(conversion->type, "diu"))
        return conversion->precision < 0;
    if (hfi_is_one_of(conversion->type, "fFgGeE"))
        return conversion->precision <= 100;
    return hfi_is_one_of(conversion->type, "sp") && conversion->modifier == '\0';
}

HFI_PRIVATE void hfi_text_add_real(struct hfi_text *text, const struct hfi_conversion *conversion)
{
    if (conversion->precision < 0) {
        yyjson_val number;
        memset(&number, 0, sizeof number);
        yyjson_set_real(&number, conversion->real);
        hfi_text_add_value(text, &number, conversion->text);
        return;
    }
    char digits[512];
    if (hfi_is_one_of(conversion->type, "fF"))
        (void)snprintf(digits, sizeof digits, "%.*f", conversion->precision, conversion->real);
    else if (hfi_is_one_of(conversion->type, "eE"))
        (void)snprintf(digits, sizeof digits, "%.*e", conversion->precision, conversion->real);
    else
        (void)snprintf(digits, sizeof digits, "%.*g", conversion->precision, conversion->real);
    /* The locale may have another decimal point. */
    const char *point = digits + strspn(digits, "-0123456789e+");
    hfi_text_add_bytes(text, digits, (size_t)(point - digits));
    if (*point != '\0') {
        hfi_text_add(text, ".");
        hfi_text_add(text, point + strcspn(point, "0123456789"));
    }
}

HFI_PRIVATE void hfi_text_add_argument(struct hfi_text *text,
                                       const struct hfi_conversion *conversion)
{
    char digits[24];
    if (conversion->type == 's') {
        const char *string = (const char *)conversion->pointer;
        size_t limit = conversion->precision < 0 ? SIZE_MAX : (size_t)conversion->precision;
        size_t length = 0;
        while (length < limit && string[length] != '\0')
            length++;
        hfi_text_add_quoted(text, string, length);
    } else if (conversion->type == 'p') {
        hfi_text_add_value(text, (yyjson_val *)conversion->pointer, conversion->text);
    } else if (conversion->type == 'u') {
        (void)snprintf(digits, sizeof digits, "%ju", conversion->natural);
        hfi_text_add(text, digits);
    } else if (hfi_is_one_of(conversion->type, "di")) {
        (void)snprintf(digits, sizeof digits, "%jd", conversion->integer);
        hfi_text_add(text, digits);
    } else {
        hfi_text_add_real(text, conversion);
    }
}

/* Adds the argument of a conversion. False if it is NULL, or after a mistake. */
HFI_PRIVATE bool hfi_convert(struct hfi_pass *pass, struct hfi_text *text, const char *format,
                             const struct hfi_conversion *conversion)
{
    if (!hfi_is_json_conversion(conversion)) {
        hfi_mistake(pass, conversion->text,
                    "hf_json() has no such conversion; pass hf_format() to %s for a string");
        return false;
    }
    if (hfi_is_one_of(conversion->type, "sp") && conversion->pointer == NULL) {
        if (conversion->type == 's')
            hfi_cannot_read(pass, format, "the argument of %s is NULL");
        return false;
    }
    hfi_text_add_argument(text, conversion);
    return true;
}

/* Adds the JSON that a format stands for, and returns like hfi_convert(). */
HFI_PRIVATE bool hfi_expand(struct hfi_pass *pass, struct hfi_text *text, const char *format,
                            va_list *arguments)
{
    bool quoted = false;
    bool escaped = false;
    bool complete = true;
    for (const char *at = format; *at != '\0' && !hfi_has_error(pass->invocation);) {
        if (*at != '%' || at[1] == '%') {
            bool is_quote = *at == '\'' || *at == '"';
            hfi_text_add_bytes(text, is_quote ? "\"" : at, 1);
            quoted ^= is_quote && !escaped;
            escaped = *at == '\\' && !escaped;
            at += *at == '%' ? 2 : 1;
            continue;
        }
        struct hfi_conversion conversion;
        (void)hfi_read_conversion(at, arguments, &conversion);
        if (quoted)
            hfi_mistake(pass, conversion.text,
                        "not JSON: no conversion may stand in quotes; %s adds its own");
        else
            complete &= hfi_convert(pass, text, format, &conversion);
        at += conversion.length;
    }
    return complete && !hfi_has_error(pass->invocation);
}

HFI_PRIVATE yyjson_val *hfi_build_json(struct hfi_pass *pass, const char *format,
                                       va_list *arguments)
{
    struct hfi_text text = hfi_text_new(&pass->memory);
    if (!hfi_expand(pass, &text, format, arguments)) {
        hfi_free(&pass->memory, text.data);
        return NULL;
    }
    yyjson_val *value = hfi_parse_text(&text);
    if (value == NULL)
        hfi_mistake(pass, format, "not JSON; use only UTF-8 and finite numbers");
    return value;
}

HFI_API yyjson_val *hf_json(struct hf *f, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    yyjson_val *value = hfi_build_json(hfi_pass_of(f), format, &arguments);
    va_end(arguments);
    return value;
}

#endif
