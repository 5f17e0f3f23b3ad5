#include "schemas/codec/canon.h"

#include <math.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "schemas/codec/canon_int.h"
#include "schemas/codec/decimal.h"
#include "schemas/codec/json_int.h"

/* ---- output ---- */

void canon_grow(struct canon_out *out, size_t n)
{
    enum { LEAST = 512 }; /* most records fit at once */
    size_t cap = (out->cap + n) * 2;
    if (cap < LEAST)
        cap = LEAST;
    char *grown = arena_alloc(out->arena, cap);
    if (out->n > 0)
        memcpy(grown, out->p, out->n);
    out->p = grown;
    out->cap = cap;
}

struct span canon_end(struct canon_out *out)
{
    canon_bytes(out, "", 1);
    return (struct span){out->p, out->n - 1};
}

/* ---- RFC 8785, 3.2.2.2: texts ---- */

static size_t escape(unsigned char c, char ret[8])
{
    static const char short_form[] = {
        ['\b'] = 'b', ['\t'] = 't', ['\n'] = 'n', ['\f'] = 'f', ['\r'] = 'r'};
    ret[0] = '\\';
    if (c == '"' || c == '\\')
        ret[1] = (char)c;
    else if (c < sizeof(short_form) && short_form[c] != 0)
        ret[1] = short_form[c];
    else
        return (size_t)snprintf(ret, 8, "\\u%04x", c);
    return 2;
}

static void write_escaped(struct canon_out *out, struct span s)
{
    size_t plain = 0; /* start of what needs no escape */
    for (size_t i = 0; i < s.n; i++) {
        unsigned char c = (unsigned char)s.p[i];
        if (c >= 0x20 && c != '"' && c != '\\')
            continue;
        char escaped[8];
        size_t n = escape(c, escaped);
        canon_bytes(out, s.p + plain, i - plain);
        canon_bytes(out, escaped, n);
        plain = i + 1;
    }
    canon_bytes(out, s.p + plain, s.n - plain);
}

void canon_text(struct canon_out *out, struct span s)
{
    canon_bytes(out, "\"", 1);
    write_escaped(out, s);
    canon_bytes(out, "\"", 1);
}

/* ---- numbers ---- */

size_t canon_number(double v, char ret[CANON_NUMBER_SIZE])
{
    struct decimal d;
    char text[DECIMAL_TEXT_SIZE];
    decimal_from_double(v, &d);
    size_t n = decimal_format_value(&d, text);
    CHECK(n < CANON_NUMBER_SIZE);
    memcpy(ret, text, n + 1);
    return n;
}

static void write_number(struct canon_out *out, const struct json_value *v)
{
    char buf[JSON_NUMBER_SIZE], text[DECIMAL_TEXT_SIZE];
    struct span number = json_number_text(v, buf);
    struct decimal d;
    if (!decimal_parse(number, &d))
        canon_bytes(out, number.p, number.n);
    else if (d.point <= -6) /* 1e-7, as 0.1.0 sent it: a repeated call must have the same bytes */
        canon_bytes(out, text, decimal_format_value(&d, text));
    else
        canon_bytes(out, text, decimal_format_plain(&d, text));
}

/* The next number of a JSON text at or after *at, which moves past it; empty at the end. */
static struct span next_number(struct span json, size_t *at)
{
    size_t i = *at;
    for (; i < json.n && json.p[i] != '-' && (json.p[i] < '0' || json.p[i] > '9'); i++)
        if (json.p[i] == '"')
            for (i++; i < json.n && json.p[i] != '"'; i++)
                i += json.p[i] == '\\';
    if (i >= json.n)
        return SPAN_NULL;
    for (*at = i; *at < json.n && memchr("0123456789.-+eE", json.p[*at], 15) != NULL;)
        ++*at;
    return (struct span){json.p + i, *at - i};
}

/* Returns `json` itself, without allocating, if no number changes. */
static struct span respell_numbers(struct span json, bool round, struct arena *arena)
{
    struct canon_out out = {.arena = arena};
    size_t at = 0, copied = 0;
    for (struct span number; (number = next_number(json, &at)).n > 0;) {
        struct decimal d;
        char text[DECIMAL_TEXT_SIZE];
        if (!decimal_parse(number, &d))
            continue;
        size_t n = decimal_format_value(&d, text);
        double nearest = round ? json_nearest_double(text) : 0;
        if (round && fabs(nearest) <= (double)JSON_SAFE_INTEGER) /* 0.1.0 refused larger ones */
            n = canon_number(nearest, text);
        if (span_eq(number, (struct span){text, n}))
            continue;
        canon_bytes(&out, json.p + copied, at - number.n - copied);
        canon_bytes(&out, text, n);
        copied = at;
    }
    if (copied == 0)
        return json;
    canon_bytes(&out, json.p + copied, json.n - copied);
    return canon_end(&out);
}

struct span canon_by_value(struct span canonical, struct arena *arena)
{
    return respell_numbers(canonical, false, arena);
}

struct span canon_rounded(struct span canonical, struct arena *arena)
{
    struct span exact = canon_by_value(canonical, arena);
    struct span rounded = respell_numbers(exact, true, arena);
    return rounded.p == exact.p ? SPAN_NULL : rounded;
}

/* ---- hashing a text without holding all of it ---- */

enum { PIECE_BYTES = 64 << 10 };

static void hash_bytes(struct canon_out *out, struct span bytes)
{
    CHECK(EVP_DigestUpdate(out->hash, bytes.p, bytes.n) == 1);
    out->n = 0;
}

/* The buffer must hold whole tokens, so that its numbers can be told from its strings. */
static void hash_tokens(struct canon_out *out)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    hash_bytes(out, canon_by_value((struct span){out->p, out->n}, scratch));
}

static void hash_long_text(struct canon_out *out, struct span s)
{
    hash_tokens(out);
    hash_bytes(out, SPAN_LIT("\""));
    for (size_t at = 0; at < s.n; at += PIECE_BYTES) {
        size_t n = s.n - at < PIECE_BYTES ? s.n - at : PIECE_BYTES;
        write_escaped(out, (struct span){s.p + at, n});
        hash_bytes(out, (struct span){out->p, out->n});
    }
    hash_bytes(out, SPAN_LIT("\""));
}

/* ---- 3.2.3: members in the order of their keys' UTF-16 code units ---- */

struct member {
    struct span key;
    const struct json_value *value;
};

/* UTF-8 sorts like code points; UTF-16 puts the surrogates of U+10000 and above (lead bytes F0..F4)
 * before U+E000..U+FFFF (lead bytes EE, EF). Only a lead byte can differ that way. */
static int utf16_rank(unsigned char c)
{
    return c >= 0xf0 ? 0xee : c >= 0xee ? c + 1 : c;
}

static int order_members(const void *a, const void *b)
{
    struct span x = ((const struct member *)a)->key, y = ((const struct member *)b)->key;
    size_t shorter = x.n < y.n ? x.n : y.n;
    for (size_t i = 0; i < shorter; i++) {
        unsigned char c = (unsigned char)x.p[i], d = (unsigned char)y.p[i];
        if (c == d)
            continue;
        int order = utf16_rank(c) - utf16_rank(d);
        return order != 0 ? order : (int)c - (int)d; /* F0 against F4: same rank, then by value */
    }
    return x.n < y.n ? -1 : x.n > y.n;
}

static void write_value(struct canon_out *out, const struct json_value *v);

static void write_object(struct canon_out *out, const struct json_value *v)
{
    enum { FEW = 16 };
    struct member few[FEW];
    size_t n = json_count(v);
    struct member *members = n <= FEW ? few : arena_array(out->arena, n, sizeof(*members));
    bool sorted = true;
    struct json_iter it = json_iter(v);
    while (json_next(&it)) {
        members[it.index] = (struct member){it.key, it.value};
        if (it.index > 0 && order_members(&members[it.index - 1], &members[it.index]) > 0)
            sorted = false;
    }
    if (!sorted)
        qsort(members, n, sizeof(*members), order_members);
    canon_bytes(out, "{", 1);
    for (size_t i = 0; i < n; i++) {
        if (i > 0)
            canon_bytes(out, ",", 1);
        canon_text(out, members[i].key);
        canon_bytes(out, ":", 1);
        write_value(out, members[i].value);
    }
    canon_bytes(out, "}", 1);
}

static void write_array(struct canon_out *out, const struct json_value *v)
{
    canon_bytes(out, "[", 1);
    struct json_iter it = json_iter(v);
    while (json_next(&it)) {
        if (it.index > 0)
            canon_bytes(out, ",", 1);
        write_value(out, it.value);
    }
    canon_bytes(out, "]", 1);
}

static void write_value(struct canon_out *out, const struct json_value *v)
{
    if (out->hash != NULL && out->n > PIECE_BYTES)
        hash_tokens(out);
    switch (json_kind(v)) {
    case JSON_NULL:
        canon_bytes(out, "null", 4);
        return;
    case JSON_BOOL:
        canon_bytes(out, json_bool(v) ? "true" : "false", json_bool(v) ? 4 : 5);
        return;
    case JSON_NUMBER:
        write_number(out, v);
        return;
    case JSON_STRING:
        if (out->hash != NULL && json_text(v).n > PIECE_BYTES)
            hash_long_text(out, json_text(v));
        else
            canon_text(out, json_text(v));
        return;
    case JSON_ARRAY:
        write_array(out, v);
        return;
    case JSON_OBJECT:
        write_object(out, v);
        return;
    }
}

struct span canon_write(const struct json_value *v, struct arena *arena)
{
    struct canon_out out = {.arena = arena};
    write_value(&out, v);
    return canon_end(&out);
}

/* ---- digests ---- */

static EVP_MD *sha256;
static pthread_once_t sha256_once = PTHREAD_ONCE_INIT;

/* Fetched once: libcrypto otherwise looks the algorithm up again for every digest. */
static void fetch_sha256(void)
{
    sha256 = EVP_MD_fetch(NULL, "SHA256", NULL);
}

static EVP_MD_CTX *digest_begin(void)
{
    CHECK(pthread_once(&sha256_once, fetch_sha256) == 0 && sha256 != NULL);
    EVP_MD_CTX *hash = EVP_MD_CTX_new();
    CHECK(hash != NULL && EVP_DigestInit_ex(hash, sha256, NULL) == 1);
    return hash;
}

/* Hashes the last bytes, and frees `hash`. */
static struct digest digest_end(EVP_MD_CTX *hash, struct span last)
{
    unsigned char md[EVP_MAX_MD_SIZE];
    unsigned int n = 0;
    CHECK(EVP_DigestUpdate(hash, last.p, last.n) == 1);
    CHECK(EVP_DigestFinal_ex(hash, md, &n) == 1 && n == 32);
    EVP_MD_CTX_free(hash);
    struct digest d;
    memcpy(d.text, "sha256:", 7);
    for (unsigned int i = 0; i < n; i++) {
        d.text[7 + 2 * i] = "0123456789abcdef"[md[i] >> 4];
        d.text[8 + 2 * i] = "0123456789abcdef"[md[i] & 15];
    }
    d.text[CANON_DIGEST_LENGTH] = '\0';
    return d;
}

struct digest digest_bytes(struct span bytes)
{
    return digest_end(digest_begin(), bytes);
}

struct digest digest_json(const struct json_value *v, struct arena *arena)
{
    struct canon_out out = {.arena = arena, .hash = digest_begin()};
    write_value(&out, v);
    return digest_end(out.hash, canon_by_value(canon_end(&out), arena));
}

struct span digest_canonical(struct span canonical, struct arena *arena)
{
    return digest_span(canon_by_value(canonical, arena), arena);
}

struct span digest_span(struct span bytes, struct arena *arena)
{
    struct digest d = digest_bytes(bytes);
    return arena_dup(arena, (struct span){d.text, CANON_DIGEST_LENGTH});
}

bool digest_is(struct span text)
{
    if (text.n != CANON_DIGEST_LENGTH || memcmp(text.p, "sha256:", 7) != 0)
        return false;
    for (size_t i = 7; i < text.n; i++) {
        char c = text.p[i];
        if (!((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f')))
            return false;
    }
    return true;
}
