// The private PostgreSQL and Redis of `holdfast up`.
//
// Ownership: stack_stop ends what stack_start began, also half of it. Threads: main.
#ifndef HOLDFAST_CLI_DEV_STACK_H
#define HOLDFAST_CLI_DEV_STACK_H

#include <limits.h>

#include "base/check.h"
#include "base/process.h"
#include "cli/dev/secret.h"

enum { STACK_DSN_SIZE = 128 + SECRET_MAX };

struct stack {
    char dir[PATH_MAX / 2];
    bool temporary; // the folder goes away at the end
    char postgres_bin[PATH_MAX / 2];
    const char *postgres_user; // NULL: as we are
    char secret[SECRET_MAX + 1];
    struct process postgres, redis;
    uint16_t postgres_port, redis_port;
};

// dir NULL: a temporary one. Errors are printed.
MUST_CHECK bool stack_start(struct stack *stack, const char *dir, const char *postgres_bin);
// Login roles for pods, the person and the application, made after the migration made the groups.
MUST_CHECK bool stack_make_logins(struct stack *stack, const char *role_prefix);
// Makes each schedule drop, instead of keep, the times that it has missed while the pods were stopped.
void stack_note_restart(const struct stack *stack, const char *schema);
// "postgresql://USER@127.0.0.1:PORT/holdfast?password=SECRET"
void stack_dsn(const struct stack *stack, const char *user, char *buf, size_t size);
// DIR/NAME
void stack_path(const struct stack *stack, const char *name, char *buf, size_t size);
void stack_stop(struct stack *stack);

#endif
