// A pod needs all its connections. If it gets only some, it closes them all, because several pods
// could otherwise keep each other from ever completing their sets. Poolers and proxies refuse a
// connection with various errors, so the error is not examined.
#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "db/db_int.h"

// Each is stretched by a random factor of 1 to 3, so that one pod gives way before the others.
#define PATIENCE_US (2 * CLOCK_SECOND)
#define ABSENCE_US (3 * CLOCK_SECOND)

static struct lock lock = LOCK_INIT;
static LIST_HEAD(, db) members;
static _Atomic int64_t retry_us; // 0 unless the connections were given back
static uint64_t connects;        // how often an essential connection was opened

static int64_t random_deadline_us(int64_t least_us)
{
    uint16_t dice;
    uuid_random_bytes(&dice, sizeof(dice));
    return clock_deadline_us(least_us + 2 * least_us * dice / UINT16_MAX);
}

// Needs the lock.
static void join(struct db *db)
{
    if (db->set.joined)
        return;
    db->set.joined = true;
    db->set.fd = -1;
    LIST_INSERT_HEAD(&members, db, set.link);
}

void db_make_essential(struct db *db)
{
    LOCK_SCOPE(&lock);
    join(db);
    db->set.essential = true;
}

bool db_gave_way(void)
{
    return retry_us != 0;
}

void db_set_note_closed(struct db *db)
{
    LOCK_SCOPE(&lock);
    if (db->set.joined && db->set.fd >= 0)
        close(db->set.fd);
    db->set.fd = -1;
}

void db_set_leave(struct db *db)
{
    LOCK_SCOPE(&lock);
    if (db->set.joined)
        LIST_REMOVE(db, set.link);
}

// Needs the lock. Each thread then sees a broken connection, and handles that as in any outage.
static void shut_down_all(void)
{
    for (const struct db *db = LIST_FIRST(&members); db != NULL; db = LIST_NEXT(db, set.link))
        if (db->set.fd >= 0)
            (void)shutdown(db->set.fd, SHUT_RDWR);
}

// Needs the lock. A connection that its server has closed does not count, even if its thread has
// not noticed that yet.
static bool any_is_open(void)
{
    for (const struct db *db = LIST_FIRST(&members); db != NULL; db = LIST_NEXT(db, set.link))
        if (db->set.fd >= 0 &&
            poll(&(struct pollfd){.fd = db->set.fd, .events = POLLRDHUP}, 1, 0) == 0)
            return true;
    return false;
}

static void note_attempt(struct db *db)
{
    LOCK_SCOPE(&lock);
    if (db->conn != NULL) {
        join(db);
        db->set.fd = fcntl(PQsocket(db->conn), F_DUPFD_CLOEXEC, 0); // libpq may close its own
        connects += db->set.essential;
    }
    if (db->conn != NULL || !db->set.essential || retry_us != 0 ||
        !(db->set.server_full || any_is_open())) {
        db->set.give_way_us = 0;
    } else if (db->set.give_way_us == 0 || db->set.connects != connects) {
        db->set.give_way_us = random_deadline_us(PATIENCE_US);
        db->set.connects = connects;
    } else if (clock_mono_us() >= db->set.give_way_us) {
        retry_us = random_deadline_us(ABSENCE_US);
        log_event(LOG_ERROR, "postgres.connections_given_back",
                  LOG_TEXT("detail", db->error.message),
                  LOG_TEXT("fix", "raise max_connections or the pooler's limit, or run fewer pods; "
                                  "see holdfast doctor"));
    }
    if (retry_us != 0)
        shut_down_all();
}

// How many connections the calling thread must try; 0 if no trial is due.
static size_t claim_trial(void)
{
    LOCK_SCOPE(&lock);
    if (retry_us == 0 || clock_mono_us() < retry_us)
        return 0;
    retry_us = CLOCK_FOREVER;
    size_t n = 0;
    for (const struct db *db = LIST_FIRST(&members); db != NULL; db = LIST_NEXT(db, set.link))
        n++;
    return n;
}

static void free_db(void *db)
{
    db_free(db);
}

// Threads connect when they have work, so without a trial the pod would take runs again and again.
static bool has_room(const struct db_options *options, size_t n)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < n; i++) {
        struct db *trial = db_new(options);
        arena_defer(arena, free_db, trial);
        if (db_connect(trial) != OUTCOME_OK)
            return i == 0 && !trial->set.server_full; // each thread reports an outage
    }
    return true;
}

enum outcome db_set_connect(struct db *db)
{
    size_t n = db->set.essential ? claim_trial() : 0;
    if (n > 0)
        retry_us = has_room(&db->options, n) ? 0 : random_deadline_us(ABSENCE_US);
    db->set.server_full = false;
    enum outcome o = !db_gave_way()
                         ? db_connect(db)
                         : db_fail(db, OUTCOME_DB_DOWN,
                                   "too many connections: PostgreSQL has no room for all "
                                   "those of this pod");
    note_attempt(db);
    return o;
}
