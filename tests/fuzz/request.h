// Any request either is refused or yields a URL with the configured host and path structure.
#ifndef HOLDFAST_TESTS_FUZZ_REQUEST_H
#define HOLDFAST_TESTS_FUZZ_REQUEST_H

#include "outbox/adapters/http_encode_int.h"

static inline void fuzz_request(struct span bytes, struct arena *arena)
{
    for (enum config_request encoding = REQUEST_JSON; encoding <= REQUEST_QUERY; encoding++) {
        const struct config_tool tool = {.url = "http://h/a/{id}/b?v=1", .encoding = encoding};
        struct http_encoded encoded;
        if (http_encode(&tool, bytes, arena, &encoded) != NULL)
            continue;
        CHECK(strncmp(encoded.url, "http://h/a/", 11) == 0);
        const char *id = encoded.url + 11;
        CHECK(strncmp(id + strcspn(id, "/?"), "/b?v=1", 6) == 0);
        CHECK(id[0] != '/' && strncmp(id, "./", 2) != 0 && strncmp(id, "../", 3) != 0);
        CHECK(strpbrk(id, "#\\ \r\n") == NULL && strstr(id, "&v=") == NULL);
    }
}

#endif
