// Keeps each file of authorities parsed. The system's bundle takes about 35 ms to parse, and
// libcurl would do that for every connection.
#include "net/authorities_int.h"

#include <curl/curl.h>
#include <openssl/err.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/lock.h"
#include "base/memory.h"

struct file_version {
    uint64_t device, inode;
    int64_t size, changed_s, changed_ns;
};

struct entry {
    struct entry *next;
    struct authorities loaded;
    struct file_version versions[AUTHORITIES_SYSTEM_PATHS];
    char ca_file[];
};

static struct lock lock = LOCK_INIT;
static struct entry *entries; // one for each file that the configuration names
static uint64_t last_serial;

static struct file_version version_of(const char *path)
{
    struct stat s;
    if (path == NULL || stat(path, &s) != 0)
        return (struct file_version){0};
    return (struct file_version){s.st_dev, s.st_ino, s.st_size, s.st_ctim.tv_sec,
                                 s.st_ctim.tv_nsec};
}

static bool load_system(X509_STORE *store)
{
    const curl_version_info_data *libcurl = curl_version_info(CURLVERSION_NOW);
    bool file = libcurl->cainfo != NULL && X509_STORE_load_file(store, libcurl->cainfo) == 1;
    bool directory = libcurl->capath != NULL && X509_STORE_load_path(store, libcurl->capath) == 1;
    return file || directory;
}

static X509_STORE *load(const char *ca_file)
{
    X509_STORE *store = X509_STORE_new();
    CHECK(store != NULL);
    bool loaded = ca_file[0] == '\0' ? load_system(store)
                                     : X509_STORE_load_file_ex(store, ca_file, NULL, NULL) == 1;
    ERR_clear_error();
    if (!loaded) {
        X509_STORE_free(store);
        return NULL;
    }
    // As in libcurl, an intermediate or a server's own certificate can be trusted without its root.
    (void)X509_STORE_set_flags(store, X509_V_FLAG_TRUSTED_FIRST | X509_V_FLAG_PARTIAL_CHAIN);
    return store;
}

static struct entry *entry_of(const char *ca_file)
{
    for (struct entry *e = entries; e != NULL; e = e->next)
        if (strcmp(e->ca_file, ca_file) == 0)
            return e;
    size_t size = strlen(ca_file) + 1;
    struct entry *e = memory_new(1, sizeof *e + size);
    memcpy(e->ca_file, ca_file, size);
    e->next = entries;
    entries = e;
    return e;
}

struct authorities authorities_get(const char *ca_file)
{
    LOCK_SCOPE(&lock);
    const char *paths[AUTHORITIES_SYSTEM_PATHS] = {ca_file};
    if (ca_file[0] == '\0')
        authorities_system_paths(paths);
    // Read before the file, so that a change during loading is noticed by the next call.
    struct file_version versions[AUTHORITIES_SYSTEM_PATHS];
    for (size_t i = 0; i < AUTHORITIES_SYSTEM_PATHS; i++)
        versions[i] = version_of(paths[i]);
    struct entry *e = entry_of(ca_file);
    if (e->loaded.store == NULL || memcmp(versions, e->versions, sizeof versions) != 0) {
        X509_STORE_free(e->loaded.store);
        e->loaded = (struct authorities){.store = load(ca_file), .serial = ++last_serial};
        memcpy(e->versions, versions, sizeof versions);
    }
    if (e->loaded.store != NULL)
        CHECK(X509_STORE_up_ref(e->loaded.store) == 1);
    return e->loaded;
}
