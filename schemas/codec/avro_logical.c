/* Exact text for Avro's decimals, dates and times. */
#include "schemas/codec/avro_int.h"
#include "schemas/codec/decimal.h"
#include "schemas/codec/rfc3339.h"

enum {
    SECONDS_PER_DAY = 86400,
    MAX_UNSCALED_BYTES = 166, /* the most that always fit into DECIMAL_MAX_DIGITS */
    DATE_CHARS = 10,
    TIME_CHARS = 8,
};

bool avro_format_time(struct text *out, const struct avro_type *type, int64_t value)
{
    if (type->logical == LOGICAL_DURATION) /* Debezium's is only approximate */
        return false;
    int64_t unit = 1;
    for (int i = 0; i < type->scale; i++)
        unit *= 10;
    int64_t seconds = value / unit, fraction = value % unit;
    if (fraction < 0) {
        seconds--;
        fraction += unit;
    }
    if (type->logical == LOGICAL_DATE)
        seconds *= SECONDS_PER_DAY; /* a date is a 32-bit integer */
    if (seconds < RFC3339_MIN_US / 1000000 || seconds > RFC3339_MAX_US / 1000000 ||
        (type->logical == LOGICAL_TIME && (seconds < 0 || seconds >= SECONDS_PER_DAY)))
        return false;
    char text[RFC3339_SIZE];
    rfc3339_format(seconds * 1000000, text);
    text_add_char(out, '"');
    if (type->logical != LOGICAL_TIME)
        text_add(out, text, DATE_CHARS + (type->logical != LOGICAL_DATE));
    if (type->logical != LOGICAL_DATE)
        text_addf(out, "%.*s.%0*lld%s", TIME_CHARS, text + DATE_CHARS + 1, type->scale,
                  (long long)fraction, type->logical == LOGICAL_TIMESTAMP ? "Z" : "");
    text_add_char(out, '"');
    return true;
}

/* Writes the digits of the absolute value, least significant first. Returns their number. */
static int absolute_digits(struct span bytes, bool negative, unsigned char ret[DECIMAL_MAX_DIGITS])
{
    int count = 0;
    for (size_t i = 0; i < bytes.n; i++) {
        unsigned carry = (unsigned char)bytes.p[i];
        if (negative) /* invert, and add 1 at the end */
            carry = 255 - carry + (i + 1 == bytes.n);
        for (int k = 0; k < count || carry > 0; k++) {
            carry += k < count ? ret[k] * 256U : 0;
            ret[k] = (unsigned char)(carry % 10);
            carry /= 10;
            count += k == count;
        }
    }
    return count;
}

bool avro_format_decimal(struct text *out, struct span unscaled, int64_t scale)
{
    bool negative = unscaled.n > 0 && (unsigned char)unscaled.p[0] >= 0x80;
    while (unscaled.n > 1 && unscaled.p[0] == (negative ? '\xff' : '\0'))
        unscaled = (struct span){unscaled.p + 1, unscaled.n - 1};
    if (unscaled.n > MAX_UNSCALED_BYTES || scale > DECIMAL_MAX_DIGITS ||
        scale < -DECIMAL_MAX_DIGITS)
        return false;
    unsigned char digits[DECIMAL_MAX_DIGITS];
    int64_t count = absolute_digits(unscaled, negative, digits);
    if (count == 0 && scale < 0)
        scale = 0;
    text_add_str(out, negative ? "\"-" : "\"");
    for (int64_t i = count > scale ? count - 1 : scale; i >= 0 || i >= scale; i--) {
        if (i == scale - 1)
            text_add_char(out, '.');
        text_add_char(out, (char)('0' + (i >= 0 && i < count ? digits[i] : 0)));
    }
    text_add_char(out, '"');
    return true;
}
