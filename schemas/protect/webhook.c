#include "schemas/protect/webhook.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "base/text.h"
#include "schemas/protect/seal.h"

const char *webhook_signature(const char *secret, const char *id, const char *timestamp,
                              struct span body, struct arena *arena)
{
    struct span key;
    CHECK(from_base64(span_of(secret), arena, &key));
    struct text message CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&message, "%s.%s.", id, timestamp);
    text_add_span(&message, body);
    unsigned char mac[EVP_MAX_MD_SIZE];
    unsigned n = 0;
    CHECK(HMAC(EVP_sha256(), key.p, (int)key.n, (const unsigned char *)message.p, message.n, mac,
               &n) != NULL);
    return arena_printf(arena, "v1,%s", to_base64((struct span){(const char *)mac, n}, arena).p);
}
