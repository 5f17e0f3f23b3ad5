// The private PostgreSQL and Redis of `holdfast up`.
#include "cli/dev/stack.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <glob.h>
#include <pwd.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "cli/command.h"
#include "cli/dev/ports.h"
#include "cli/installation.h"
#include "db/sql_session.h"

enum { START_US = 60 * 1000 * 1000, STOP_US = 15 * 1000 * 1000, LOOK_US = 50 * 1000 };

void stack_path(const struct stack *stack, const char *name, char *buf, size_t size)
{
    int n = snprintf(buf, size, "%s/%s", stack->dir, name);
    CHECK(n > 0 && (size_t)n < size);
}

static void dsn_of(const struct stack *stack, const char *user, const char *database, char *buf,
                   size_t size)
{
    snprintf(buf, size, "postgresql://%s@127.0.0.1:%u/%s?password=%s", user, stack->postgres_port,
             database, stack->secret);
}

void stack_dsn(const struct stack *stack, const char *user, char *buf, size_t size)
{
    dsn_of(stack, user, "holdfast", buf, size);
}

static bool make_dir(struct stack *stack, const char *dir)
{
    if (dir == NULL) {
        snprintf(stack->dir, sizeof stack->dir, "/tmp/holdfast-up-XXXXXX");
        stack->temporary = mkdtemp(stack->dir) != NULL;
    } else {
        char full[PATH_MAX];
        if (mkdir(dir, 0755) != 0 && errno != EEXIST) {
            say_error("choose a writable folder with --dir DIR", "%s: %s", dir,
                      strerror(errno));
            return false;
        }
        if (realpath(dir, full) == NULL || strlen(full) >= sizeof stack->dir) {
            say_error("choose another --dir", "%s: %s", dir, strerror(errno));
            return false;
        }
        memcpy(stack->dir, full, strlen(full) + 1);
    }
    if (chmod(stack->dir, 0755) != 0) { // PostgreSQL runs as another user when we are root
        say_error("choose another --dir", "%s: %s", stack->dir, strerror(errno));
        return false;
    }
    return true;
}

// The lock lasts until the process ends.
static bool lock_dir(const struct stack *stack)
{
    int fd = open(stack->dir, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK)
        return true;
    close(fd);
    say_error("stop it, or choose another --dir", "another holdfast up is using %s", stack->dir);
    return false;
}

static bool find_postgres(struct stack *stack, const char *given)
{
    static const char *const patterns[] = {"/usr/bin", "/usr/lib/postgresql/*/bin",
                                           "/usr/pgsql-*/bin", "/usr/local/pgsql/bin"};
    glob_t found = {0};
    char bundled[PATH_MAX];
    if (given == NULL && installation_find("../libexec/holdfast/bin", bundled))
        given = bundled;
    if (given != NULL)
        snprintf(stack->postgres_bin, sizeof stack->postgres_bin, "%.*s",
                 (int)sizeof stack->postgres_bin - 1, given);
    for (size_t i = 0; given == NULL && i < COUNT_OF(patterns); i++)
        (void)glob(patterns[i], i == 0 ? 0 : GLOB_APPEND, NULL, &found);
    // The last one is the newest of Debian's.
    for (size_t i = found.gl_pathc; i-- > 0 && stack->postgres_bin[0] == '\0';) {
        char initdb[PATH_MAX];
        snprintf(initdb, sizeof initdb, "%s/initdb", found.gl_pathv[i]);
        if (access(initdb, X_OK) == 0)
            snprintf(stack->postgres_bin, sizeof stack->postgres_bin, "%s", found.gl_pathv[i]);
    }
    globfree(&found);
    if (stack->postgres_bin[0] == '\0')
        say_error("install PostgreSQL or the package holdfast-dev, or use --postgres-bin DIR",
                  "PostgreSQL's server programs were not found");
    return stack->postgres_bin[0] != '\0';
}

static void tool(const struct stack *stack, const char *name, char *buf, size_t size)
{
    int n = snprintf(buf, size, "%s/%s", stack->postgres_bin, name);
    CHECK(n > 0 && (size_t)n < size);
}

// initdb and the server refuse root: as root they run as `postgres`, who must own the data.
static bool make_cluster(struct stack *stack, const char *data, const char *log)
{
    struct stat there;
    char version[PATH_MAX + 16];
    snprintf(version, sizeof version, "%s/PG_VERSION", data);
    if (stat(version, &there) == 0)
        return true;
    if (mkdir(data, 0700) != 0 && errno != EEXIST) {
        say_error("choose another --dir", "%s: %s", data, strerror(errno));
        return false;
    }
    const struct passwd *user =
        stack->postgres_user != NULL ? getpwnam(stack->postgres_user) : NULL;
    if (user != NULL && chown(data, user->pw_uid, user->pw_gid) != 0) {
        say_error("choose another --dir", "%s: %s", data, strerror(errno));
        return false;
    }
    char initdb[PATH_MAX];
    tool(stack, "initdb", initdb, sizeof initdb);
    const char *const argv[] = {initdb,      "-D",    data, "-U",   "postgres",
                                "-A",        "trust", "-E", "UTF8", "--locale=C.UTF-8",
                                "--no-sync", NULL};
    if (process_run(argv, stack->postgres_user, log))
        return true;
    say_error("read the log; as root, other users must be able to reach --dir and PostgreSQL",
              "initdb failed: %s", log);
    return false;
}

static bool wait_for(struct process *p, const char *log, bool (*up)(const struct stack *),
                     const struct stack *stack)
{
    int64_t deadline = clock_deadline_us(START_US);
    while (!up(stack)) {
        if (process_ended(p) || clock_mono_us() > deadline) {
            say_error("read its log", "%s did not start: %s", p->name, log);
            return false;
        }
        usleep(LOOK_US);
    }
    return true;
}

// As the superuser. A failed statement is not logged, because it may contain the secret.
static bool run_sql(const struct stack *stack, const char *database, const char *sql,
                    struct text *ret_error)
{
    char dsn[STACK_DSN_SIZE];
    struct sql_session *session = NULL;
    dsn_of(stack, "postgres", database, dsn, sizeof dsn);
    if (!sql_session_open(dsn, "holdfast up", &session, ret_error))
        return false;
    bool done =
        sql_session_run(session, "set log_min_error_statement = panic", START_US) == SQL_DONE &&
        sql_session_run(session, sql, START_US) == SQL_DONE;
    text_add_str(ret_error, sql_session_error(session));
    sql_session_close(session);
    return done;
}

static bool postgres_up(const struct stack *stack)
{
    struct text ignored CLEANUP(text_free) = TEXT_EMPTY;
    return process_port_answers(stack->postgres_port, "", "") &&
           run_sql(stack, "postgres", "select 1", &ignored);
}

static bool redis_up(const struct stack *stack)
{
    return process_port_answers(stack->redis_port, "PING\r\n", "+PONG");
}

// Single-user mode needs no login, so the server never listens without a password. The secret
// travels in the environment, because every user can read a command line.
static bool set_superuser_password(const struct stack *stack, const char *program, const char *data,
                                   const char *log)
{
    static const char script[] = "echo \"alter role postgres password '$STACK_SECRET'\" | "
                                 "\"$0\" --single -D \"$1\" -c exit_on_error=on "
                                 "-c log_min_error_statement=panic postgres >/dev/null";
    const char *const argv[] = {"/bin/sh", "-c", script, program, data, NULL};
    bool done = setenv("STACK_SECRET", stack->secret, 1) == 0 &&
                process_run(argv, stack->postgres_user, log);
    (void)unsetenv("STACK_SECRET");
    if (!done)
        say_error("read its log", "PostgreSQL did not start: %s", log);
    return done;
}

// The cluster's own pg_hba.conf stays as initdb wrote it, so the previous release can still use the
// folder.
static bool write_login_rules(const char *path)
{
    FILE *out = fopen(path, "we");
    bool written = out != NULL && fchmod(fileno(out), 0644) == 0 &&
                   fputs("host all all 127.0.0.1/32 scram-sha-256\n"
                         "host replication all 127.0.0.1/32 scram-sha-256\n", out) >= 0;
    written = out != NULL && fclose(out) == 0 && written;
    if (!written)
        say_error("choose another --dir", "%s: %s", path, strerror(errno));
    return written;
}

static bool start_postgres(struct stack *stack)
{
    char data[PATH_MAX], log[PATH_MAX], program[PATH_MAX], rules[PATH_MAX], port[8];
    struct text hba_file CLEANUP(text_free) = TEXT_EMPTY;
    stack_path(stack, "pg_hba.conf", rules, sizeof rules);
    text_addf(&hba_file, "hba_file=%s", rules);
    stack_path(stack, "postgres.log", log, sizeof log);
    stack_path(stack, "pgdata", data, sizeof data);
    tool(stack, "postgres", program, sizeof program);
    if (geteuid() == 0) // a bundled PostgreSQL has no account
        stack->postgres_user = getpwnam("postgres") != NULL ? "postgres" : "nobody";
    if (!make_cluster(stack, data, log) || !set_superuser_password(stack, program, data, log) ||
        !write_login_rules(rules))
        return false;
    stack->postgres_port = ports_choose(stack, "postgres");
    snprintf(port, sizeof port, "%u", stack->postgres_port);
    const char *const argv[] = {program,
                                "-D",
                                data,
                                "-p",
                                port,
                                "-c",
                                "listen_addresses=127.0.0.1",
                                "-c",
                                hba_file.p,
                                "-c",
                                "unix_socket_directories=",
                                "-c",
                                "max_connections=300",
                                "-c",
                                "client_connection_check_interval=2s",
                                "-c",
                                "log_lock_waits=on",
                                NULL};
    stack->postgres.name = "PostgreSQL";
    if (!process_start(&stack->postgres, argv, stack->postgres_user, log)) {
        say_error("check --postgres-bin", "%s: %s", program, strerror(errno));
        return false;
    }
    if (!wait_for(&stack->postgres, log, postgres_up, stack))
        return false;
    // A kept folder has the database already; a real failure shows at the migration.
    struct text ignored CLEANUP(text_free) = TEXT_EMPTY;
    (void)run_sql(stack, "postgres", "create database holdfast", &ignored);
    return true;
}

static bool start_redis(struct stack *stack)
{
    char log[PATH_MAX], port[8];
    stack_path(stack, "redis.log", log, sizeof log);
    stack->redis_port = ports_choose(stack, "redis");
    snprintf(port, sizeof port, "%u", stack->redis_port);
    char program[PATH_MAX];
    if (!installation_find("../libexec/holdfast/bin/valkey-server", program))
        snprintf(program, sizeof program, "redis-server");
    const char *const argv[] = {program,        "--port", port,       "--bind",
                                "127.0.0.1",    "--save", "",         "--appendonly",
                                "no",           "--dir",  stack->dir, NULL};
    stack->redis.name = "Redis";
    if (!process_start(&stack->redis, argv, NULL, log)) {
        say_error("install Redis or the package holdfast-dev", "redis-server: %s", strerror(errno));
        return false;
    }
    return wait_for(&stack->redis, log, redis_up, stack);
}

static bool load_secret(struct stack *stack)
{
    char path[PATH_MAX];
    stack_path(stack, "secret", path, sizeof path);
    return secret_load(path, stack->secret);
}

bool stack_start(struct stack *stack, const char *dir, const char *postgres_bin)
{
    return make_dir(stack, dir) && lock_dir(stack) && find_postgres(stack, postgres_bin) &&
           load_secret(stack) && start_postgres(stack) && start_redis(stack);
}

bool stack_make_logins(struct stack *stack, const char *role_prefix)
{
    static const char *const logins[] = {"holdfast_pod", "holdfast_reader", "holdfast_person", "app"};
    struct text sql CLEANUP(text_free) = TEXT_EMPTY, error CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&sql,
             "do $do$ begin"
             " if not exists (select from pg_roles where rolname = 'holdfast_pod') then"
             "  create role holdfast_pod login in role %sworker connection limit 250; end if;"
             " if not exists (select from pg_roles where rolname = 'holdfast_reader') then"
             "  create role holdfast_reader login in role %sviewer; end if;"
             " if not exists (select from pg_roles where rolname = 'holdfast_person') then"
             "  create role holdfast_person login in role %sworker, %soperator, %sviewer; end if; "
             " if not exists (select from pg_roles where rolname = 'app') then"
             "  create role app login createdb in role %ssubmitter; end if; "
             "end $do$;"
             "grant create on database holdfast to app; grant all on schema public to app;"
             "alter role holdfast_pod set lock_timeout = '2s'; alter role holdfast_pod set "
             "statement_timeout = '15s';"
             "alter role holdfast_pod set idle_in_transaction_session_timeout = '5s';"
             "alter role holdfast_pod set client_connection_check_interval = '2s'",
             role_prefix, role_prefix, role_prefix, role_prefix, role_prefix, role_prefix);
    for (size_t i = 0; i < COUNT_OF(logins); i++)
        text_addf(&sql, "; alter role %s password '%s'", logins[i], stack->secret);
    if (run_sql(stack, "holdfast", sql.p, &error))
        return true;
    say_error("use a fresh --dir", "cannot create the login roles: %s", error.p);
    return false;
}

void stack_note_restart(const struct stack *stack, const char *schema)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY, ignored CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&sql, "update %s.schedules set restarted = true where held_until is null", schema);
    (void)run_sql(stack, "holdfast", sql.p, &ignored); // the pods report a broken database
}

static int remove_one(const char *path, const struct stat *what, int kind, struct FTW *where)
{
    (void)what;
    (void)kind;
    (void)where;
    return remove(path);
}

void stack_stop(struct stack *stack)
{
    process_stop(&stack->redis, SIGTERM, STOP_US);
    process_stop(&stack->postgres, SIGINT, STOP_US); // fast shutdown
    if (stack->temporary)
        nftw(stack->dir, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}
