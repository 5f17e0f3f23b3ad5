// What most commands begin with: configuration, a connection to PostgreSQL, one to Kafka, with
// errors that name the fix.
//
// Ownership: what a function returns is freed by its own free function (config_free, admin_close,
// broker_close). Threads: main. Errors: printed here; the caller returns EXIT_CANNOT_RUN.
#ifndef HOLDFAST_CLI_SESSION_H
#define HOLDFAST_CLI_SESSION_H

#include <stdbool.h>

#include "admin/actions.h"
#include "base/check.h"
#include "base/outcome.h"
#include "broker/broker.h"
#include "cli/command.h"
#include "config/config.h"
#include "schemas/codec/json.h"
#include "worker/worker.h"

// For `needs`: no server is required, but the stack of this folder is used if none is configured.
enum { SESSION_WANTS_SERVERS = 1 << 8 };

// NULL: errors are printed. `needs` as in config_has().
MUST_CHECK struct config *session_config(const struct invocation *inv, unsigned needs);
// Prints nothing.
MUST_CHECK struct config *session_config_if_valid(const struct invocation *inv, unsigned needs);
// With more settings than --set gives.
MUST_CHECK struct config *session_config_with(const struct invocation *inv, unsigned needs,
                                              const char *const *sets, size_t n);

// Starts the configured workers, which declare their handlers and tools. NULL: errors are printed.
// With `connected`, those that connect are required. Otherwise it waits for them only briefly.
MUST_CHECK struct workers *session_workers(const struct config *cfg, bool connected);
// The same for a pod: a failure is also stored for holdfast status.
MUST_CHECK struct workers *session_pod_workers(const struct config *cfg);
// Adds those declarations to a->cfg. The workers run until admin_close().
MUST_CHECK bool session_add_workers(struct admin *a);

// Loads the configuration for requests to admin/; admin_close() frees it. Warns about filters that
// name nothing. False: errors are printed.
MUST_CHECK bool session_begin(const struct invocation *inv, unsigned needs, struct admin *ret);
// Only those warnings, if PostgreSQL is configured. False: errors are printed.
MUST_CHECK bool session_check_filters(const struct invocation *inv, const struct config *cfg,
                                      unsigned needs);
// Prints the error, or the JSON with --json, or else calls `print` (may be NULL). Returns the exit
// code.
int session_finish(const struct invocation *inv, struct admin_reply reply,
                   void (*print)(const struct admin_reply *));
// For admin.on_item: one line of JSON per item.
void session_print_item(void *opaque, const struct json_value *item, struct span note);
// Fields of a reply. An absent or null field gives "", 0 and no output, respectively.
const char *field_text(const struct json_value *object, const char *key);
// As field_text(), with spaces for line breaks, so that the value cannot imitate a row of a list.
const char *field_line(const struct json_value *object, const char *key, struct arena *arena);
long long field_integer(const struct json_value *object, const char *key);
void print_field(const char *prefix, const struct json_value *object, const char *key);

// With the properties of the configuration; connects to nothing. NULL: errors are printed. `hooks`
// may be NULL.
MUST_CHECK struct broker *session_broker(const struct config *cfg,
                                         const struct broker_hooks *hooks);
void session_broker_drop(struct broker **broker); // for CLEANUP

// One line of JSON on standard output.
void session_print_json(struct json_builder *b, const struct json_node *root);
// Who asks, for the record: --by, else the login name.
const char *session_by(const struct invocation *inv);
struct admin_actor session_actor(const struct invocation *inv);
// False: --reason is missing or empty, and a usage error is printed.
MUST_CHECK bool session_has_reason(const struct invocation *inv);

// Whether the configuration is that of the `holdfast up` of this folder, because none was given.
bool session_found_local_stack(void);

#endif
