// Access tokens for tools that use the OAuth2 client credentials grant (RFC 6749, section 4.4).
// A thread fetches and renews them in advance, so authenticating never re-sends a call.
// Thread: any. Every function accepts NULL for `oauth`.
#ifndef HOLDFAST_OUTBOX_ADAPTERS_OAUTH_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_OAUTH_INT_H

#include "config/config.h"

struct oauth;

// Borrows the tools until oauth_close. NULL if none of them uses OAuth2.
struct oauth *oauth_open(const struct config_tool *tools, size_t n);
void oauth_close(struct oauth *oauth);

// Waits until each tool has a token or its token request has failed.
void oauth_wait(struct oauth *oauth);

// Whether the tool has no token yet but is expected to get one shortly.
bool oauth_pending(struct oauth *oauth, const struct config_tool *tool);

// The tool's access token, or its plain credential if it does not use OAuth2 ("" for none).
// NULL: there is no valid token, and *ret_why explains. Both live as long as the arena.
const char *oauth_credential(struct oauth *oauth, const struct config_tool *tool,
                             struct arena *arena, const char **ret_why);

// Reports the status of a request that started age_us ago. After a 401, or a 403 that is in the
// tool's not_acted_statuses, the token is replaced unless it is newer than the request.
void oauth_note_response(struct oauth *oauth, const struct config_tool *tool, int status,
                         int64_t age_us);

#endif
