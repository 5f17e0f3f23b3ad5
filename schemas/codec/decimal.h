/* Exact decimal numbers, for JSON values that a double cannot hold. Pure; any thread. */
#ifndef HOLDFAST_SCHEMAS_CODEC_DECIMAL_H
#define HOLDFAST_SCHEMAS_CODEC_DECIMAL_H

#include "base/check.h"
#include "base/span.h"

/* The limit counts digits written without an exponent, as PostgreSQL does. Every double fits. */
enum { DECIMAL_MAX_DIGITS = 400, DECIMAL_TEXT_SIZE = DECIMAL_MAX_DIGITS + 16 };

struct decimal {
    char digits[DECIMAL_MAX_DIGITS]; /* significant digits; none for zero */
    int count;
    int point; /* the value is 0.DIGITS times ten to this power */
    int scale; /* digits after the decimal point: 0 for an integer, at least 1 for a float */
    bool negative;
};

/* Reads a valid JSON number. False: it has more than DECIMAL_MAX_DIGITS. */
MUST_CHECK bool decimal_parse(struct span number, struct decimal *ret);
/* The shortest decimal that reads back as the finite value v. */
void decimal_from_double(double v, struct decimal *ret);
/* True if the number is a double printed to some precision, so that *ret loses nothing. */
MUST_CHECK bool decimal_to_double(const struct decimal *d, double *ret);

/* Both write a NUL-terminated JSON number and return its length. */
/* Without an exponent, keeping the type and trailing zeros: 1000.0, 10.50. */
size_t decimal_format_plain(const struct decimal *d, char ret[DECIMAL_TEXT_SIZE]);
/* One spelling per value, in the layout of RFC 8785: 1000, 10.5, 1e+21. */
size_t decimal_format_value(const struct decimal *d, char ret[DECIMAL_TEXT_SIZE]);

#endif
