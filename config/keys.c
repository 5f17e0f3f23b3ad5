/* keys: what the sections [key.NAME] refer to. A key's bytes are in no error, no print and no log:
 * whoever writes a key where its reference belongs must not find it there either. */
#include <errno.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <string.h>

#include "config/config_int.h"

static bool from_hex(const char *text, unsigned char ret[CONFIG_KEY_BYTES])
{
    size_t n = strspn(text, "0123456789abcdefABCDEF");
    return n == (size_t)CONFIG_KEY_BYTES * 2 && text[n] == '\0' &&
           OPENSSL_hexstr2buf_ex(ret, CONFIG_KEY_BYTES, NULL, text, '\0') == 1;
}

/* RFC 4648, both alphabets, with or without padding. */
static bool from_base64(const char *text, unsigned char ret[CONFIG_KEY_BYTES])
{
    enum { DIGITS = 43 }; /* 32 bytes are 42 digits and 4 bits of another */
    if (strcspn(text, "=") != DIGITS || strlen(text) > DIGITS + 1)
        return false;
    unsigned char digits[DIGITS + 1], bytes[CONFIG_KEY_BYTES + 1];
    for (size_t i = 0; i < DIGITS; i++)
        digits[i] = (unsigned char)(text[i] == '-' ? '+' : text[i] == '_' ? '/' : text[i]);
    digits[DIGITS] = 'A'; /* zero bits: the extra byte then holds only the unused ones */
    bool valid = EVP_DecodeBlock(bytes, digits, sizeof(digits)) == sizeof(bytes) &&
                 bytes[CONFIG_KEY_BYTES] == 0;
    if (valid)
        memcpy(ret, bytes, CONFIG_KEY_BYTES);
    explicit_bzero(digits, sizeof(digits));
    explicit_bzero(bytes, sizeof(bytes));
    return valid;
}

static void load_key(struct loading *l, struct config_key *key)
{
    const char *section = arena_printf(l->arena, "key.%s", key->name);
    bool from_env = key->env[0] != '\0', from_file = key->file[0] != '\0';
    const char *place = config_place(l->cfg, section, from_env ? "env" : "file");
    if (from_env == from_file) {
        config_error(l, place, "%s: set exactly one of env and file", section);
        return;
    }
    const char *value = from_env ? config_variable(l, key->env) : config_slurp(l->arena, key->file);
    if (value == NULL) {
        if (from_env)
            config_error(l, place, "%s: the environment variable named by env is not set",
                         section);
        else
            config_error(l, place, "%s: cannot read the key file: %s", section,
                         text_file_problem(errno));
        return;
    }
    char *digits = arena_dup_text(l->arena, span_of(value));
    for (size_t n = strlen(digits); n > 0 && strchr(" \t\r\n", digits[n - 1]) != NULL;)
        digits[--n] = '\0';
    if (config_refuse_invisible(l, place, arena_printf(l->arena, "%s: the key", section), digits) &&
        !from_hex(digits, key->bytes) && !from_base64(digits, key->bytes))
        config_error(l, place,
                     "%s: the key must be 32 bytes in base64 (44 characters) or hexadecimal (64);"
                     " generate one with: openssl rand -base64 32",
                     section);
    explicit_bzero(digits, strlen(digits));
    if (from_file)
        explicit_bzero((char *)(uintptr_t)value, strlen(value)); /* the arena's own copy */
}

void config_load_keys(struct loading *l)
{
    struct config_key *keys = (struct config_key *)(uintptr_t)l->cfg->keys;
    for (size_t i = 0; i < l->cfg->n_keys; i++)
        load_key(l, &keys[i]);
}

void config_wipe_keys(struct config *cfg)
{
    struct config_key *keys = (struct config_key *)(uintptr_t)cfg->keys;
    for (size_t i = 0; i < cfg->n_keys; i++)
        explicit_bzero(keys[i].bytes, sizeof(keys[i].bytes));
}

static bool same_bytes(const struct config_key *a, const struct config_key *b)
{
    return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

void config_check_keys(struct loading *l)
{
    const struct config *cfg = l->cfg;
    const char *name = cfg->encryption.write_key;
    if (name[0] != '\0' && config_key(cfg, name) == NULL)
        config_error(l, config_place(cfg, "encryption", "write_key"),
                     "encryption.write_key: there is no [key.%s]", name);
    for (size_t i = 0; i < cfg->n_keys; i++)
        for (size_t k = 0; k < i; k++)
            if (same_bytes(&cfg->keys[i], &cfg->keys[k]))
                config_error(
                    l,
                    config_place(cfg, arena_printf(l->arena, "key.%s", cfg->keys[i].name), "file"),
                    "key.%s is the same key as key.%s; declare each key once", cfg->keys[i].name,
                    cfg->keys[k].name);
}
