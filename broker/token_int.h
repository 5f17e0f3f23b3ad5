// Reads SASL OAUTHBEARER tokens. Thread: any.
#ifndef HOLDFAST_BROKER_TOKEN_INT_H
#define HOLDFAST_BROKER_TOKEN_INT_H

#include "broker/broker_int.h"

// Both return a token for the caller to free(), or NULL with an error that does not contain it.
MUST_CHECK char *broker_token_from_file(const char *path, struct broker_error *ret_error);
// Runs a shell command for at most 30 seconds, or until *stop is set.
MUST_CHECK char *broker_token_from_command(const char *command, const atomic_bool *stop,
                                           struct broker_error *ret_error);

#endif
