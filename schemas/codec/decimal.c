#include "schemas/codec/decimal.h"

#include <math.h>
#include <stdint.h>
#include <stdio.h>

#include "schemas/codec/json_int.h"

static int64_t parse_exponent(const char *p, const char *end)
{
    bool negative = p < end && *p == '-';
    int64_t exponent = 0;
    for (; p < end; p++)
        if (*p >= '0' && *p <= '9' && exponent < INT32_MAX)
            exponent = exponent * 10 + (*p - '0');
    return negative ? -exponent : exponent;
}

bool decimal_parse(struct span number, struct decimal *ret)
{
    const char *p = number.p, *end = p + number.n;
    bool negative = p < end && *p == '-', is_float = false;
    int64_t scale = 0;
    int count = 0;
    for (p += negative; p < end && *p != 'e' && *p != 'E'; p++) {
        if (*p == '.') {
            is_float = true;
            continue;
        }
        scale += is_float;
        if (count == DECIMAL_MAX_DIGITS)
            return false;
        if (count > 0 || *p != '0')
            ret->digits[count++] = *p;
    }
    if (p < end) {
        is_float = true;
        scale -= parse_exponent(p + 1, end);
    }
    int64_t point = count > 0 ? count - scale : 0;
    if (is_float && scale < 1)
        scale = 1;
    if ((point > 0 ? point : 1) + scale > DECIMAL_MAX_DIGITS)
        return false;
    while (count > 0 && ret->digits[count - 1] == '0')
        count--;
    ret->count = count;
    ret->point = (int)point;
    ret->scale = (int)scale;
    ret->negative = negative && count > 0; /* jsonb has no negative zero */
    return true;
}

void decimal_from_double(double v, struct decimal *ret)
{
    char text[64];
    CHECK(decimal_parse((struct span){text, json_shortest_double(v, text, sizeof(text))}, ret));
}

static bool same_magnitude(const struct decimal *a, const struct decimal *b)
{
    return a->point == b->point && a->count == b->count &&
           memcmp(a->digits, b->digits, (size_t)a->count) == 0;
}

bool decimal_to_double(const struct decimal *d, double *ret)
{
    char text[DECIMAL_TEXT_SIZE];
    struct decimal back;
    decimal_format_value(d, text);
    *ret = json_nearest_double(text);
    if (!isfinite(*ret))
        return false;
    decimal_from_double(*ret, &back);
    if (same_magnitude(d, &back))
        return true;
    (void)snprintf(text, sizeof(text), "%.*e", d->count - 1, *ret);
    return decimal_parse(span_of(text), &back) && same_magnitude(d, &back);
}

static size_t format_fixed(const struct decimal *d, int point, int scale, char *ret)
{
    size_t n = 0;
    if (d->negative)
        ret[n++] = '-';
    for (int i = point > 0 ? 0 : point - 1; i < point + scale; i++) {
        if (i == point)
            ret[n++] = '.';
        ret[n++] = (char)(i >= 0 && i < d->count ? d->digits[i] : '0');
    }
    ret[n] = '\0';
    return n;
}

size_t decimal_format_plain(const struct decimal *d, char ret[DECIMAL_TEXT_SIZE])
{
    return format_fixed(d, d->point, d->scale, ret);
}

size_t decimal_format_value(const struct decimal *d, char ret[DECIMAL_TEXT_SIZE])
{
    if (d->point > -6 && d->point <= 21)
        return format_fixed(d, d->point, d->count > d->point ? d->count - d->point : 0, ret);
    size_t n = format_fixed(d, 1, d->count - 1, ret);
    return n + (size_t)snprintf(ret + n, DECIMAL_TEXT_SIZE - n, "e%+d", d->point - 1);
}
