#include "schemas/codec/timestamp.h"

#include <ctype.h>
#include <stdio.h>
#include <time.h>

#include "schemas/codec/decimal.h"

#define DIGITS "0123456789"
#define CAPITALS "ABCDEFGHIJKLMNOPQRSTUVWXYZ"

static const char invalid[] = "is not a valid time; use RFC 3339, such as 2026-12-01T09:30:00Z";
static const char no_zone[] = "has no time zone; add Z or an offset, as in 2026-12-01T09:30:00Z";
static const char named_zone[] = "has an ambiguous time zone name; use an offset such as +01:00";
static const char bad_epoch[] = "must be Unix time in seconds (10 digits) or milliseconds (13 "
                                "digits), not a duration or another unit";

static bool skip(const char **at, const char *word)
{
    bool found = strncmp(*at, word, strlen(word)) == 0;
    *at += found ? strlen(word) : 0;
    return found;
}

static bool is_number(const char *at)
{
    skip(&at, "-");
    at += strspn(at, DIGITS);
    if (skip(&at, "."))
        at += strspn(at, DIGITS);
    if (skip(&at, "e+") || skip(&at, "E+") || skip(&at, "e") || skip(&at, "E"))
        at += strspn(at, DIGITS);
    return *at == '\0';
}

static const char *parse_epoch(const char *number, int64_t *ret_us)
{
    struct decimal d;
    if (!decimal_parse(span_of(number), &d) || d.negative || (d.point != 10 && d.point != 13))
        return bad_epoch;
    *ret_us = 0;
    for (int i = 0; i < 16; i++) /* in either unit, the first 16 digits are microseconds */
        *ret_us = *ret_us * 10 + (i < d.count ? d.digits[i] - '0' : 0);
    return NULL;
}

/* Returns what follows the date and the time of day, or NULL. */
static const char *parse_calendar(const char *text, struct tm *ret)
{
    static const char *const formats[] = {
        "%Y-%m-%dT%T", "%Y-%m-%d %T",     "%Y-%m-%dT%R",    "%Y-%m-%d %R", "%Y%m%dT%H%M%S",
        "%d %b %Y %T", "%a, %d %b %Y %T", "%a %b %d %Y %T", "%a %b %d %T",
    };
    for (size_t i = 0; i < COUNT_OF(formats); i++) {
        *ret = (struct tm){.tm_year = -1900};
        const char *rest = strptime(text, formats[i], ret);
        if (rest != NULL)
            return rest;
    }
    return NULL;
}

/* Reads a zone and rewrites it as RFC 3339 spells it. Returns the problem, or NULL. */
static const char *parse_zone(const char **at, char ret[static 7])
{
    skip(at, " ");
    bool utc = skip(at, "Z") || skip(at, "UTC") || skip(at, "GMT");
    memcpy(ret, "+00:00", 7);
    if (utc && **at == ' ' && ((*at)[1] == '+' || (*at)[1] == '-'))
        ++*at;
    if (**at != '+' && **at != '-') {
        if (utc)
            return NULL;
        return **at == '\0' ? no_zone : isalpha((unsigned char)**at) ? named_zone : invalid;
    }
    if (strspn(*at + 1, DIGITS) < 2)
        return invalid;
    memcpy(ret, *at, 3);
    *at += 3;
    const char *minutes = *at + (**at == ':');
    if (strspn(minutes, DIGITS) == 2) {
        memcpy(ret + 4, minutes, 2);
        *at = minutes + 2;
    }
    return NULL;
}

/* What may follow the offset: Java's "[Europe/Paris]", JavaScript's " (Name)", Go's " CET m=+1". */
static bool is_zone_comment(const char *at)
{
    size_t n = strlen(at);
    if (n > 2 && ((at[0] == '[' && at[n - 1] == ']') || (at[1] == '(' && at[n - 1] == ')')))
        return true;
    if (skip(&at, " +") || skip(&at, " -"))
        at += strspn(at, DIGITS);
    else if (skip(&at, " ") && strspn(at, CAPITALS) >= 3)
        at += strspn(at, CAPITALS);
    return *at == '\0' || skip(&at, " m=");
}

static const char *parse_printed(const char *text, int64_t *ret_us)
{
    struct tm t;
    const char *at = parse_calendar(text, &t);
    if (at == NULL)
        return strlen(text) == 10 && strptime(text, "%F", &t) != NULL ? no_zone : invalid;
    struct span fraction = SPAN_LIT("0");
    /* A fraction of a minute would be misread as one of a second. */
    if (strchr(text, ':') != at - 3 && (skip(&at, ".") || skip(&at, ","))) {
        fraction = (struct span){at, strspn(at, DIGITS)};
        at += fraction.n;
    }
    char zone[7], strict[256];
    const char *problem = parse_zone(&at, zone);
    int year = t.tm_year + 1900;
    if (problem != NULL && year != 1) /* .NET's zero time has no zone */
        return problem;
    if (year == 0) /* date(1) and java.util.Date print the year last */
        at = strptime(at, " %Y", &t);
    year = t.tm_year + 1900;
    (void)snprintf(strict, sizeof(strict), "%04d-%02d-%02dT%02d:%02d:%02d.%.*s%s", year,
                   t.tm_mon + 1, t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec, SPAN_ARG(fraction),
                   zone);
    if (at == NULL || !is_zone_comment(at) || !rfc3339_parse(span_of(strict), ret_us))
        return invalid;
    return year >= 1000 || *ret_us == RFC3339_MIN_US ? NULL : invalid;
}

const char *timestamp_parse(struct span text, int64_t *ret_us)
{
    char copy[160];
    if (rfc3339_parse(text, ret_us))
        return NULL;
    while (text.n > 0 && text.p[text.n - 1] == ' ')
        text.n--;
    if (text.n == 0 || text.n >= sizeof(copy))
        return invalid;
    memcpy(copy, text.p, text.n);
    copy[text.n] = '\0';
    return is_number(copy) ? parse_epoch(copy, ret_us) : parse_printed(copy, ret_us);
}
