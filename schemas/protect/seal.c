/* seal: AES-256-GCM over libcrypto, and the form of a sealed value. */
#include "schemas/protect/seal.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <stdlib.h>
#include <string.h>

#include "base/memory.h"
#include "base/text.h"
#include "schemas/messages/omitted.h"
#include "schemas/protect/seal_int.h"

enum { NONCE_BYTES = 12, TAG_BYTES = 16, MARK_BYTES = 16, MAC_BYTES = 32 };
static const char version[] = "v1";

struct seal {
    const struct config *cfg;
    const struct config_key *write; /* NULL: nothing is sealed */
    EVP_CIPHER *cipher;
    unsigned char (*mark_keys)[MAC_BYTES]; /* of cfg->keys, in their order */
};

static void mac(const unsigned char *key, struct span a, struct span b,
                unsigned char ret[MAC_BYTES])
{
    const OSSL_PARAM sha256[] = {OSSL_PARAM_construct_utf8_string("digest", (char[]){"SHA256"}, 0),
                                 OSSL_PARAM_construct_end()};
    const struct span parts[] = {a, SPAN_LIT("\n"), b};
    EVP_MAC *hmac = EVP_MAC_fetch(NULL, "HMAC", NULL);
    CHECK(hmac != NULL);
    EVP_MAC_CTX *ctx = EVP_MAC_CTX_new(hmac);
    CHECK(ctx != NULL && EVP_MAC_init(ctx, key, MAC_BYTES, sha256) == 1);
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        CHECK(EVP_MAC_update(ctx, (const unsigned char *)parts[i].p, parts[i].n) == 1);
    size_t n = 0;
    CHECK(EVP_MAC_final(ctx, ret, &n, MAC_BYTES) == 1 && n == MAC_BYTES);
    EVP_MAC_CTX_free(ctx);
    EVP_MAC_free(hmac);
}

struct seal *seal_new(const struct config *cfg)
{
    _Static_assert((int)MAC_BYTES == (int)CONFIG_KEY_BYTES, "a key of 256 bits");
    struct seal *seal = memory_new(1, sizeof(*seal));
    seal->cfg = cfg;
    seal->write = config_key(cfg, cfg->encryption.write_key);
    seal->cipher = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
    CHECK(seal->cipher != NULL);
    seal->mark_keys = memory_new(cfg->n_keys + 1, sizeof(*seal->mark_keys));
    for (size_t i = 0; i < cfg->n_keys; i++)
        mac(cfg->keys[i].bytes, SPAN_LIT("holdfast mark"), span_of(version), seal->mark_keys[i]);
    return seal;
}

void seal_free(struct seal *seal)
{
    if (seal == NULL)
        return;
    OPENSSL_cleanse(seal->mark_keys, (seal->cfg->n_keys + 1) * sizeof(*seal->mark_keys));
    free(seal->mark_keys);
    EVP_CIPHER_free(seal->cipher);
    free(seal);
}

void seal_drop(struct seal **seal)
{
    seal_free(*seal);
    *seal = NULL;
}

bool seal_is_on(const struct seal *seal)
{
    return seal->write != NULL;
}

bool seal_has_keys(const struct seal *seal)
{
    return seal->cfg->n_keys > 0;
}

/* ---- pieces ---- */

static struct span associated(const struct config_key *key, struct span place, struct arena *arena)
{
    return span_of(arena_printf(arena, "%s\n%s\n%.*s", version, key->name, SPAN_ARG(place)));
}

static void mark_of(const struct seal *seal, const struct config_key *key, struct span bound,
                    struct span plain, char ret[MARK_BYTES * 2 + 1])
{
    unsigned char whole[MAC_BYTES];
    mac(seal->mark_keys[key - seal->cfg->keys], bound, plain, whole);
    for (size_t i = 0; i < MARK_BYTES; i++) {
        ret[2 * i] = "0123456789abcdef"[whole[i] >> 4];
        ret[2 * i + 1] = "0123456789abcdef"[whole[i] & 15];
    }
    ret[MARK_BYTES * 2] = '\0';
}

/* nonce, ciphertext, tag */
static struct span encrypt(const struct seal *seal, const struct config_key *key, struct span bound,
                           struct span plain, struct arena *arena)
{
    size_t n = NONCE_BYTES + plain.n + TAG_BYTES;
    unsigned char *data = arena_alloc(arena, n);
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    int done = 0, rest = 0;
    CHECK(plain.n < INT32_MAX && ctx != NULL && RAND_bytes(data, NONCE_BYTES) == 1);
    CHECK(EVP_EncryptInit_ex2(ctx, seal->cipher, key->bytes, data, NULL) == 1);
    CHECK(EVP_EncryptUpdate(ctx, NULL, &done, (const unsigned char *)bound.p, (int)bound.n) == 1);
    CHECK(EVP_EncryptUpdate(ctx, data + NONCE_BYTES, &done, (const unsigned char *)plain.p,
                            (int)plain.n) == 1);
    CHECK(EVP_EncryptFinal_ex(ctx, data + NONCE_BYTES + done, &rest) == 1);
    CHECK((size_t)done + (size_t)rest == plain.n);
    CHECK(EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES, data + n - TAG_BYTES) == 1);
    EVP_CIPHER_CTX_free(ctx);
    return (struct span){(const char *)data, n};
}

/* In place: `data` must be writable, and *ret points into it. */
static bool decrypt(const struct seal *seal, const struct config_key *key, struct span bound,
                    struct span data, struct span *ret)
{
    if (data.n < NONCE_BYTES + TAG_BYTES || data.n >= INT32_MAX)
        return false;
    size_t n = data.n - NONCE_BYTES - TAG_BYTES;
    unsigned char *from = (unsigned char *)(uintptr_t)data.p;
    unsigned char *plain = from + NONCE_BYTES, tag[TAG_BYTES];
    memcpy(tag, from + NONCE_BYTES + n, TAG_BYTES);
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    int done = 0, rest = 0;
    CHECK(ctx != NULL);
    bool good =
        EVP_DecryptInit_ex2(ctx, seal->cipher, key->bytes, from, NULL) == 1 &&
        EVP_DecryptUpdate(ctx, NULL, &done, (const unsigned char *)bound.p, (int)bound.n) == 1 &&
        EVP_DecryptUpdate(ctx, plain, &done, plain, (int)n) == 1 &&
        EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES, tag) == 1 &&
        EVP_DecryptFinal_ex(ctx, plain + done, &rest) == 1;
    EVP_CIPHER_CTX_free(ctx);
    plain[n] = '\0';
    *ret = (struct span){(const char *)plain, n};
    return good;
}

struct span to_base64(struct span data, struct arena *arena)
{
    unsigned char *text = arena_alloc(arena, (data.n + 2) / 3 * 4 + 1);
    int n = EVP_EncodeBlock(text, (const unsigned char *)data.p, (int)data.n);
    return (struct span){(const char *)text, (size_t)n};
}

bool from_base64(struct span text, struct arena *arena, struct span *ret)
{
    if (text.n == 0 || text.n % 4 != 0 || text.n >= INT32_MAX)
        return false;
    unsigned char *data = arena_alloc(arena, text.n / 4 * 3 + 1);
    int n = EVP_DecodeBlock(data, (const unsigned char *)text.p, (int)text.n);
    size_t padding = (size_t)(text.p[text.n - 1] == '=') + (size_t)(text.p[text.n - 2] == '=');
    if (n < 0 || (size_t)n != text.n / 4 * 3)
        return false;
    *ret = (struct span){(const char *)data, (size_t)n - padding};
    return true;
}

/* ---- the form ---- */

/* The next part up to a dot. */
static bool take_part(struct span *rest, struct span *ret)
{
    const char *dot = rest->n == 0 ? NULL : memchr(rest->p, '.', rest->n);
    if (dot == NULL)
        return false;
    *ret = (struct span){rest->p, (size_t)(dot - rest->p)};
    *rest = (struct span){dot + 1, rest->n - ret->n - 1};
    return true;
}

struct sealed {
    struct span version, key, mark, data, place;
};

/* Is it meant as a sealed value? Then its parts, as far as they are there. */
static bool read_form(const struct json_value *v, struct sealed *ret)
{
    struct span text = json_text(json_get(v, "$sealed"));
    *ret = (struct sealed){.place = json_text(json_get(v, "place"))};
    if (!json_is(v, JSON_OBJECT) || json_count(v) != 2 || span_is_null(text) ||
        span_is_null(ret->place))
        return false;
    if (take_part(&text, &ret->version) && take_part(&text, &ret->key) &&
        take_part(&text, &ret->mark))
        ret->data = text;
    return true;
}

struct span seal_key_of(const struct json_value *v)
{
    struct sealed s;
    if (!read_form(v, &s))
        return SPAN_NULL;
    return span_is_null(s.key) ? SPAN_LIT("?") : s.key;
}

/* Spares parsing what is surely not sealed. */
static bool may_be_sealed(struct span json)
{
    return json.n > 9 && json.p[0] == '{' && memmem(json.p, json.n, "\"$sealed\"", 9) != NULL;
}

bool seal_has_none(struct span json)
{
    return span_is_null(json) || !may_be_sealed(json);
}

bool seal_leaves(const struct seal *seal, struct span json)
{
    return span_is_null(json) || (seal->write == NULL && !may_be_sealed(json));
}

/* `head`, the base64 of `data`, and `tail`, in one allocation. */
static struct span base64_between(struct span head, struct span data, struct span tail,
                                  struct arena *arena)
{
    size_t n = head.n + (data.n + 2) / 3 * 4 + tail.n;
    char *text = arena_alloc(arena, n + 1);
    memcpy(text, head.p, head.n);
    (void)EVP_EncodeBlock((unsigned char *)text + head.n, (const unsigned char *)data.p,
                          (int)data.n);
    memcpy(text + n - tail.n, tail.p, tail.n);
    return (struct span){text, n};
}

struct span seal_value(const struct seal *seal, struct span json, struct span place,
                       struct arena *arena)
{
    if (seal_leaves(seal, json) || omitted_is_result(json)) /* SQL must recognize that marker */
        return json;
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    if (seal->write == NULL) {
        /* Something from outside that has our form is no sealed value of ours: it is kept as a
         * text, or nobody could read what is around it. */
        const struct json_value *v = NULL;
        struct json_error error;
        struct json_limits limits = {.any_number = true};
        if (!json_parse(json, &limits, scratch, &v, &error) || span_is_null(seal_key_of(v)))
            return json;
        text_add_char(&t, '"');
        text_add_json(&t, json);
        text_add_char(&t, '"');
        return arena_dup(arena, text_span(&t));
    }
    char mark[MARK_BYTES * 2 + 1];
    struct span bound = associated(seal->write, place, scratch);
    mark_of(seal, seal->write, bound, json, mark);
    const char *head =
        arena_printf(scratch, "{\"$sealed\":\"%s.%s.%s.", version, seal->write->name, mark);
    text_add_str(&t, "\",\"place\":\"");
    text_add_json(&t, place);
    text_add_str(&t, "\"}");
    return base64_between(span_of(head), encrypt(seal, seal->write, bound, json, scratch),
                          text_span(&t), arena);
}

static enum seal_result refuse(struct arena *arena, struct span place, const char *what,
                               struct span *ret_why)
{
    *ret_why = span_of(arena_printf(arena, "the encrypted value of %.*s %s", SPAN_ARG(place), what));
    return SEAL_REFUSED;
}

static enum seal_result open_form(const struct seal *seal, const struct sealed *s,
                                  struct span place, struct arena *arena, struct span *ret,
                                  struct span *ret_why)
{
    struct span data, plain;
    if (span_is_null(s->data))
        return refuse(arena, place, "is not of the form v1.KEY.MARK.DATA", ret_why);
    if (!span_eq_text(s->version, version))
        return refuse(arena, place, "has an unsupported format version", ret_why);
    if (!span_eq(s->place, place))
        return refuse(arena, place, "was encrypted for another location and has been moved", ret_why);
    const struct config_key *key = config_key(seal->cfg, arena_dup_text(arena, s->key));
    if (key == NULL) {
        *ret_why = span_of(arena_printf(
            arena, "%.*s is encrypted with %.*s, which is not declared here: add [key.%.*s]",
            SPAN_ARG(place), SPAN_ARG(s->key), SPAN_ARG(s->key)));
        return SEAL_NO_KEY;
    }
    struct span bound = associated(key, place, arena);
    if (!from_base64(s->data, arena, &data) || !decrypt(seal, key, bound, data, &plain))
        return refuse(arena, place, "cannot be decrypted with this key", ret_why);
    char mark[MARK_BYTES * 2 + 1];
    mark_of(seal, key, bound, plain, mark);
    if (!span_eq_text(s->mark, mark))
        return refuse(arena, place, "does not match its digest", ret_why);
    *ret = plain;
    return SEAL_OPENED;
}

enum seal_result seal_open_parsed(const struct seal *seal, const struct json_value *v,
                                  struct span place, struct arena *arena, struct span *ret,
                                  struct span *ret_why)
{
    struct sealed s;
    CHECK(read_form(v, &s));
    return open_form(seal, &s, place, arena, ret, ret_why);
}

enum seal_result seal_open(const struct seal *seal, struct span json, struct span place,
                           struct arena *arena, struct span *ret, struct span *ret_why)
{
    const struct json_value *v = NULL;
    struct json_error error;
    struct json_limits limits = {.any_number = true};
    struct arena *scratch CLEANUP(arena_drop) = seal_has_none(json) ? NULL : arena_new();
    if (scratch == NULL || !json_parse(json, &limits, scratch, &v, &error) ||
        span_is_null(seal_key_of(v))) {
        *ret = json;
        return SEAL_OPENED;
    }
    return seal_open_parsed(seal, v, place, arena, ret, ret_why);
}

/* ---- places ---- */

struct span seal_run_place(struct uuid run, const char *what, struct arena *arena)
{
    char text[UUID_TEXT_SIZE];
    return span_of(arena_printf(arena, "run/%s/%s", uuid_format(run, text), what));
}

struct span seal_operation_place(struct span operation, const char *what, struct arena *arena)
{
    return span_of(arena_printf(arena, "operation/%.*s/%s", SPAN_ARG(operation), what));
}

struct span seal_undo_place(struct span operation, struct span kind, struct arena *arena)
{
    const char *last = operation.n == 0 ? NULL : memrchr(operation.p, '/', operation.n);
    size_t n = last == NULL ? operation.n : (size_t)(last - operation.p);
    const char *name = arena_printf(arena, "%.*s.%.*s%.*s", (int)n, operation.p, SPAN_ARG(kind),
                                    (int)(operation.n - n), operation.p + n);
    return seal_operation_place(span_of(name), "request", arena);
}

struct span seal_signal_place(struct span tenant, struct span signal, struct arena *arena)
{
    return span_of(arena_printf(arena, "signal/%.*s/%.*s", SPAN_ARG(tenant), SPAN_ARG(signal)));
}

struct span seal_signal_record_place(struct span tenant, struct span signal, struct arena *arena)
{
    return span_of(
        arena_printf(arena, "signal-record/%.*s/%.*s", SPAN_ARG(tenant), SPAN_ARG(signal)));
}

struct span seal_kafka_record_place(struct span tenant, struct span task, struct arena *arena)
{
    return span_of(arena_printf(arena, "task/%.*s/%.*s/record", SPAN_ARG(tenant), SPAN_ARG(task)));
}

struct span seal_record_place(struct span tenant, struct span request_key, struct arena *arena)
{
    return span_of(
        arena_printf(arena, "request/%.*s/%.*s", SPAN_ARG(tenant), SPAN_ARG(request_key)));
}

static struct span find_missing_key(const struct seal *seal, const struct json_value *v,
                                    struct arena *arena)
{
    struct span key = seal_key_of(v);
    if (!span_is_null(key))
        return config_key(seal->cfg, arena_dup_text(arena, key)) == NULL ? key : SPAN_NULL;
    for (struct json_iter it = json_iter(v); span_is_null(key) && json_next(&it);)
        key = find_missing_key(seal, it.value, arena);
    return key;
}

struct span seal_missing_key(const struct seal *seal, struct span json, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *document;
    struct json_error error;
    if (seal_has_none(json) || !json_parse(json, &limits, arena, &document, &error))
        return SPAN_NULL;
    return find_missing_key(seal, document, arena);
}
