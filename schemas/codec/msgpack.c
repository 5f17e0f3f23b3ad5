#include "schemas/codec/msgpack.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text.h"
#include "base/memory.h"
#include "schemas/codec/decimal.h"
#include "schemas/codec/json_int.h"
#include "schemas/codec/rfc3339.h"

/* msgpack-c's parser is instantiated here with our own callbacks and our own depth: its ready-made
 * one builds objects that would only be copied again, and stops at a depth of 32. */
#define MSGPACK_EMBED_STACK_SIZE JSON_MAX_DEPTH
#include <msgpack/pack.h>
#include <msgpack/sbuffer.h>
#include <msgpack/unpack.h>
#include <msgpack/unpack_define.h>

/* ---- the bounded scan: nothing is allocated for what a header claims ---- */

struct scan {
    const unsigned char *bytes;
    size_t n;
    size_t at;
    int max_depth;
    struct arena *arena;
    struct json_error *error;
};

enum item_kind {
    ITEM_SCALAR,
    ITEM_FLOAT,
    ITEM_TEXT,
    ITEM_BIN,
    ITEM_ARRAY,
    ITEM_MAP,
    ITEM_EXT,
    ITEM_INVALID
};

struct item {
    enum item_kind kind;
    size_t length; /* bytes of a scalar, float or text; items of an array; members of a map */
};

static bool refuse(struct scan *s, enum reject_reason reason, const struct json_place *place,
                   const char *what)
{
    struct span where = json_place_text(place, s->arena);
    if (place == NULL)
        where = span_of(arena_printf(s->arena, "byte %zu", s->at));
    return json_refuse(s->error, s->arena, reason, where, "%.*s: %s (byte %zu)", SPAN_ARG(where),
                       what, s->at);
}

static bool big_endian(struct scan *s, size_t width, size_t *ret)
{
    if (s->n - s->at < width)
        return false;
    size_t v = 0;
    for (size_t i = 0; i < width; i++)
        v = v << 8 | s->bytes[s->at + i];
    s->at += width;
    *ret = v;
    return true;
}

/* Reads one header; false if the bytes end inside it. */
static bool scan_header(struct scan *s, struct item *ret)
{
    if (s->at >= s->n)
        return false;
    unsigned char c = s->bytes[s->at++];
    if (c <= 0x7f || c >= 0xe0 || c == 0xc0 || c == 0xc2 || c == 0xc3)
        *ret = (struct item){ITEM_SCALAR, 0};
    else if (c <= 0x8f)
        *ret = (struct item){ITEM_MAP, c & 0x0f};
    else if (c <= 0x9f)
        *ret = (struct item){ITEM_ARRAY, c & 0x0f};
    else if (c <= 0xbf)
        *ret = (struct item){ITEM_TEXT, c & 0x1f};
    else if (c == 0xca || c == 0xcb)
        *ret = (struct item){ITEM_FLOAT, c == 0xca ? 4 : 8};
    else if (c >= 0xcc && c <= 0xcf)
        *ret = (struct item){ITEM_SCALAR, (size_t)1 << (c - 0xcc)};
    else if (c >= 0xd0 && c <= 0xd3)
        *ret = (struct item){ITEM_SCALAR, (size_t)1 << (c - 0xd0)};
    else if (c >= 0xd4 && c <= 0xd8)
        *ret = (struct item){ITEM_EXT, (size_t)1 << (c - 0xd4)};
    else if (c == 0xc1)
        *ret = (struct item){ITEM_INVALID, 0};
    else if (c >= 0xc4 && c <= 0xc6) {
        ret->kind = ITEM_BIN;
        return big_endian(s, (size_t)1 << (c - 0xc4), &ret->length);
    } else if (c >= 0xc7 && c <= 0xc9) {
        ret->kind = ITEM_EXT;
        return big_endian(s, (size_t)1 << (c - 0xc7), &ret->length);
    } else if (c >= 0xd9 && c <= 0xdb) {
        ret->kind = ITEM_TEXT;
        return big_endian(s, (size_t)1 << (c - 0xd9), &ret->length);
    } else {
        ret->kind = c <= 0xdd ? ITEM_ARRAY : ITEM_MAP;
        return big_endian(s, c == 0xdc || c == 0xde ? 2 : 4, &ret->length);
    }
    return true;
}

static bool scan_text(struct scan *s, size_t length, const struct json_place *place,
                      struct span *ret)
{
    if (s->n - s->at < length)
        return refuse(s, REJECT_NOT_MSGPACK, place, "the MessagePack ends in the middle of a string");
    const unsigned char *p = s->bytes + s->at;
    for (size_t i = 0; i < length;) {
        size_t step = utf8_length(p + i, length - i);
        if (step == 0)
            return refuse(s, REJECT_BAD_TEXT, place, "the string is not UTF-8");
        i += step;
    }
    *ret = (struct span){(const char *)p, length};
    s->at += length;
    return true;
}

static bool scan_scalar(struct scan *s, const struct item *item, const struct json_place *place)
{
    if (s->n - s->at < item->length)
        return refuse(s, REJECT_NOT_MSGPACK, place,
                      "the MessagePack ends in the middle of a number");
    if (item->kind == ITEM_FLOAT) { /* all bits of the exponent set: NaN or an infinity */
        const unsigned char *p = s->bytes + s->at;
        bool single = item->length == 4;
        if ((p[0] & 0x7f) == 0x7f && (single ? (p[1] & 0x80) == 0x80 : (p[1] & 0xf0) == 0xf0))
            return refuse(s, REJECT_BAD_NUMBER, place,
                          "NaN and infinities are not JSON; send null or a string");
    }
    s->at += item->length;
    return true;
}

enum { TIMESTAMP_SIZE = RFC3339_SIZE + 3 };

static uint64_t read_unsigned(const char *p, size_t n)
{
    uint64_t v = 0;
    for (size_t i = 0; i < n; i++)
        v = v << 8 | (unsigned char)p[i];
    return v;
}

/* `ext` starts with the type byte. False: not a timestamp of the years 1 to 9999. */
static bool format_timestamp(struct span ext, char ret[TIMESTAMP_SIZE])
{
    if ((ext.n != 5 && ext.n != 9 && ext.n != 13) || ext.p[0] != '\xff')
        return false;
    uint64_t head = read_unsigned(ext.p + 1, ext.n == 9 ? 8 : 4);
    uint64_t ns = ext.n == 13 ? head : head >> 34;
    int64_t seconds = (int64_t)(ext.n == 13 ? read_unsigned(ext.p + 5, 8) : head & 0x3ffffffff);
    if (ns > 999999999 || seconds < RFC3339_MIN_US / 1000000 || seconds > RFC3339_MAX_US / 1000000)
        return false;
    rfc3339_format(seconds * 1000000 + (int64_t)(ns / 1000), ret);
    if (ns % 1000 != 0)
        snprintf(ret + RFC3339_SIZE - 2, 5, "%03uZ", (unsigned)(ns % 1000));
    return true;
}

/* How msgpackr writes JavaScript's undefined. */
static bool is_undefined(struct span ext)
{
    return span_eq(ext, SPAN_LIT("\0\0"));
}

static bool scan_binary(struct scan *s, const struct item *item, const struct json_place *place)
{
    bool is_ext = item->kind == ITEM_EXT;
    struct span data = {(const char *)s->bytes + s->at, item->length + is_ext};
    char time[TIMESTAMP_SIZE];
    if (s->n - s->at < data.n)
        return refuse(s, REJECT_NOT_MSGPACK, place, "the MessagePack ends inside binary data");
    if (is_ext && !is_undefined(data) && !format_timestamp(data, time))
        return refuse(s, REJECT_NOT_MSGPACK, place,
                      "the only MessagePack extension supported is a timestamp of the years 1 to "
                      "9999; send a string");
    s->at += data.n;
    return true;
}

static bool scan_value(struct scan *s, const struct json_place *place, int depth);

static bool scan_key(struct scan *s, const struct json_place *object, struct span *ret)
{
    struct item item;
    if (!scan_header(s, &item))
        return refuse(s, REJECT_NOT_MSGPACK, object, "the MessagePack ends in the middle of a map");
    if (item.kind != ITEM_TEXT)
        return refuse(s, REJECT_NOT_MSGPACK, object,
                      "a key of this map is not a string; convert the keys to strings");
    return scan_text(s, item.length, object, ret);
}

static bool scan_items(struct scan *s, const struct item *item, const struct json_place *place,
                       int depth)
{
    if (depth >= s->max_depth) {
        char *what =
            arena_printf(s->arena, "arrays and maps are nested more than %d deep", s->max_depth);
        return refuse(s, REJECT_TOO_DEEP, place, what);
    }
    for (size_t i = 0; i < item->length; i++) {
        struct json_place here = {place, SPAN_NULL, i};
        if (item->kind == ITEM_MAP && !scan_key(s, place, &here.key))
            return false;
        if (!scan_value(s, &here, depth + 1))
            return false;
    }
    return true;
}

static bool scan_value(struct scan *s, const struct json_place *place, int depth)
{
    struct item item = {ITEM_INVALID, 0};
    struct span text;
    if (!scan_header(s, &item))
        return refuse(s, REJECT_NOT_MSGPACK, place,
                      "the MessagePack ends before this value is complete");
    switch (item.kind) {
    case ITEM_SCALAR:
    case ITEM_FLOAT:
        return scan_scalar(s, &item, place);
    case ITEM_TEXT:
        return scan_text(s, item.length, place, &text);
    case ITEM_ARRAY:
    case ITEM_MAP:
        return scan_items(s, &item, place, depth);
    case ITEM_BIN:
    case ITEM_EXT:
        return scan_binary(s, &item, place);
    case ITEM_INVALID:
        break;
    }
    return refuse(s, REJECT_NOT_MSGPACK, place, "byte c1 is not MessagePack");
}

/* ---- msgpack-c's parser over bytes that are known to be sound ---- */

struct part {
    struct span text; /* of a text: keys need it */
    struct json_node *node; /* NULL: undefined */
};

static struct json_node *node_or_null(struct json_builder *b, struct part part)
{
    return part.node != NULL ? part.node : json_new_null(b);
}

#define msgpack_unpack_struct(name) struct unpack##name
#define msgpack_unpack_func(ret, name) static ret unpack##name
#define msgpack_unpack_callback(name) unpack_on##name
#define msgpack_unpack_object struct part
#define msgpack_unpack_user struct json_builder *

/* Every callback fills *o; the scan has excluded what they could fail for. */
static struct part unpack_on_root(struct json_builder **b)
{
    (void)b;
    return (struct part){SPAN_NULL, NULL};
}

#define INTEGER_CALLBACK(name, type)                                                               \
    static int unpack_on_##name(struct json_builder **b, type v, struct part *o)                   \
    {                                                                                              \
        *o = (struct part){SPAN_NULL, json_new_integer(*b, v)};                                    \
        return 0;                                                                                  \
    }
INTEGER_CALLBACK(uint8, uint8_t)
INTEGER_CALLBACK(uint16, uint16_t)
INTEGER_CALLBACK(uint32, uint32_t)
INTEGER_CALLBACK(int8, int8_t)
INTEGER_CALLBACK(int16, int16_t)
INTEGER_CALLBACK(int32, int32_t)
INTEGER_CALLBACK(int64, int64_t)

static int unpack_on_uint64(struct json_builder **b, uint64_t v, struct part *o)
{
    char text[JSON_NUMBER_SIZE];
    snprintf(text, sizeof(text), "%llu", (unsigned long long)v);
    *o = (struct part){SPAN_NULL, json_new_raw(*b, span_of(text))};
    return 0;
}

static int unpack_on_double(struct json_builder **b, double v, struct part *o)
{
    char text[JSON_NUMBER_SIZE];
    json_shortest_double(v, text, sizeof(text));
    *o = (struct part){SPAN_NULL, json_new_raw(*b, span_of(text))};
    return 0;
}

static int unpack_on_float(struct json_builder **b, float v, struct part *o)
{
    return unpack_on_double(b, (double)v, o);
}

static int unpack_on_nil(struct json_builder **b, struct part *o)
{
    *o = (struct part){SPAN_NULL, json_new_null(*b)};
    return 0;
}

static int unpack_on_true(struct json_builder **b, struct part *o)
{
    *o = (struct part){SPAN_NULL, json_new_bool(*b, true)};
    return 0;
}

static int unpack_on_false(struct json_builder **b, struct part *o)
{
    *o = (struct part){SPAN_NULL, json_new_bool(*b, false)};
    return 0;
}

static int unpack_on_array(struct json_builder **b, unsigned int n, struct part *o)
{
    (void)n;
    *o = (struct part){SPAN_NULL, json_new_array(*b)};
    return 0;
}

static int unpack_on_array_item(struct json_builder **b, struct part *array, struct part item)
{
    json_push(*b, array->node, node_or_null(*b, item));
    return 0;
}

static int unpack_on_map(struct json_builder **b, unsigned int n, struct part *o)
{
    (void)n;
    *o = (struct part){SPAN_NULL, json_new_object(*b)};
    return 0;
}

static int unpack_on_map_item(struct json_builder **b, struct part *map, struct part key,
                              struct part item)
{
    if (item.node != NULL)
        json_put(*b, map->node, key.text, item.node);
    return 0;
}

static int unpack_on_str(struct json_builder **b, const char *base, const char *p, unsigned int n,
                         struct part *o)
{
    (void)base;
    struct span text = {n > 0 ? p : "", n}; /* the parser gives no address with an empty text */
    *o = (struct part){text, json_new_text_borrowed(*b, text)};
    return 0;
}

static int unpack_on_bin(struct json_builder **b, const char *base, const char *p, unsigned int n,
                         struct part *o)
{
    (void)base;
    unsigned char *base64 = memory_new((size_t)n / 3 + 2, 4);
    EVP_EncodeBlock(base64, (const unsigned char *)p, (int)n);
    *o = (struct part){SPAN_NULL, json_new_text(*b, span_of((const char *)base64))};
    free(base64);
    return 0;
}

static int unpack_on_ext(struct json_builder **b, const char *base, const char *p, unsigned int n,
                         struct part *o)
{
    (void)base;
    char time[TIMESTAMP_SIZE];
    bool is_time = format_timestamp((struct span){p, n}, time);
    *o = (struct part){SPAN_NULL, is_time ? json_new_text(*b, span_of(time)) : NULL};
    return 0;
}

#include <msgpack/unpack_template.h>

bool msgpack_parse(struct span bytes, const struct json_limits *limits, struct arena *arena,
                   const struct json_value **ret, struct json_error *ret_error)
{
    *ret = NULL;
    if (!json_size_ok(bytes, limits, arena, ret_error))
        return false;
    struct scan s = {(const unsigned char *)bytes.p, bytes.n, 0,
                     json_depth_limit(limits),       arena,   ret_error};
    if (!scan_value(&s, NULL, 0))
        return false;
    if (s.at != s.n)
        return refuse(&s, REJECT_NOT_MSGPACK, NULL, "more bytes follow after the value");

    struct json_builder *b = json_builder_new(arena);
    struct unpack_context context = {.user = b};
    unpack_init(&context);
    size_t at = 0;
    int done = unpack_execute(&context, bytes.p, bytes.n, &at);
    CHECK(done == 1 && at == bytes.n); /* the scan and the parser must agree */
    *ret = json_seal(b, node_or_null(b, unpack_data(&context)));
    return json_check(*ret, limits, arena, ret_error);
}

bool msgpack_is_map(struct span bytes)
{
    if (bytes.n == 0)
        return false;
    unsigned char c = (unsigned char)bytes.p[0];
    return (c >= 0x80 && c <= 0x8f) || c == 0xde || c == 0xdf;
}

/* ---- write ---- */

static bool pack_integer(msgpack_packer *pk, const char *text)
{
    errno = 0;
    if (text[0] == '-') {
        int64_t v = strtoll(text, NULL, 10);
        return errno == 0 && msgpack_pack_int64(pk, v) == 0;
    }
    uint64_t v = strtoull(text, NULL, 10);
    return errno == 0 && msgpack_pack_uint64(pk, v) == 0;
}

static void pack_number(msgpack_packer *pk, const struct json_value *v)
{
    char buf[JSON_NUMBER_SIZE];
    struct span text = json_number_text(v, buf);
    struct decimal d;
    double real;
    bool parsed = decimal_parse(text, &d);
    if (parsed && d.scale == 0 && pack_integer(pk, text.p))
        return;
    if (parsed && d.scale > 0 && decimal_to_double(&d, &real)) {
        msgpack_pack_double(pk, real);
        return;
    }
    msgpack_pack_str(pk, text.n);
    msgpack_pack_str_body(pk, text.p, text.n);
}

static void pack_value(msgpack_packer *pk, const struct json_value *v)
{
    struct span text = json_text(v);
    struct json_iter it = json_iter(v);
    switch (json_kind(v)) {
    case JSON_NULL:
        msgpack_pack_nil(pk);
        return;
    case JSON_BOOL:
        json_bool(v) ? msgpack_pack_true(pk) : msgpack_pack_false(pk);
        return;
    case JSON_NUMBER:
        pack_number(pk, v);
        return;
    case JSON_STRING:
        msgpack_pack_str(pk, text.n);
        msgpack_pack_str_body(pk, text.p, text.n);
        return;
    case JSON_ARRAY:
        msgpack_pack_array(pk, json_count(v));
        while (json_next(&it))
            pack_value(pk, it.value);
        return;
    case JSON_OBJECT:
        msgpack_pack_map(pk, json_count(v));
        while (json_next(&it)) {
            msgpack_pack_str(pk, it.key.n);
            msgpack_pack_str_body(pk, it.key.p, it.key.n);
            pack_value(pk, it.value);
        }
        return;
    }
}

struct span msgpack_write(const struct json_value *v, struct arena *arena)
{
    msgpack_sbuffer buffer;
    msgpack_sbuffer_init(&buffer);
    msgpack_packer pk;
    msgpack_packer_init(&pk, &buffer, msgpack_sbuffer_write);
    pack_value(&pk, v);
    struct span bytes = arena_dup(arena, (struct span){buffer.data, buffer.size});
    msgpack_sbuffer_destroy(&buffer);
    return bytes;
}
