/* Buffers large responses in memory or in encrypted temporary files. */
#include "net/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/cgroup.h"
#include "base/line_stream.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/transit.h"

enum { BLOCK_BYTES = 64 << 10 };

struct spool_file {
    int fd;
    EVP_CIPHER_CTX *cipher;
};

static const unsigned char counter_start[16]; /* each file has its own key */
static atomic_size_t in_memory;

static void count(struct spool *s)
{
    size_t bytes = s->tail.n < VALUE_LARGE_BYTES ? 0 : s->tail.n;
    if (bytes != s->counted)
        atomic_fetch_add(&in_memory, bytes - s->counted); /* wraps around to subtract */
    s->counted = bytes;
}

static const char *directory(void)
{
    const char *given = getenv("TMPDIR");
    return given != NULL && given[0] != '\0' ? given : "/tmp";
}

static bool open_file(struct spool *s)
{
    struct text path CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&path, "%s/holdfast-spool-XXXXXX", directory());
    int fd = mkostemp(path.p, O_CLOEXEC); /* not every file system has O_TMPFILE */
    if (fd < 0)
        return false;
    (void)unlink(path.p);
    unsigned char key[32];
    s->file = memory_new(1, sizeof(*s->file));
    *s->file = (struct spool_file){fd, EVP_CIPHER_CTX_new()};
    CHECK(s->file->cipher != NULL && RAND_bytes(key, sizeof(key)) == 1 &&
          EVP_EncryptInit_ex(s->file->cipher, EVP_aes_256_ctr(), NULL, key, counter_start) == 1);
    return true;
}

static void close_file(struct spool *s)
{
    if (s->file == NULL)
        return;
    close(s->file->fd);
    EVP_CIPHER_CTX_free(s->file->cipher);
    free(s->file);
    s->file = NULL;
}

/* In counter mode, decryption is the same operation. */
static void apply_cipher(struct spool_file *f, struct span from, char *to)
{
    int n = 0;
    CHECK(EVP_EncryptUpdate(f->cipher, (unsigned char *)to, &n, (const unsigned char *)from.p,
                            (int)from.n) == 1);
}

static bool write_file(struct spool_file *f, struct span bytes)
{
    struct text buffer CLEANUP(text_free) = TEXT_EMPTY;
    char *block = text_reserve(&buffer, BLOCK_BYTES);
    for (size_t at = 0; at < bytes.n; at += BLOCK_BYTES) {
        size_t n = bytes.n - at < BLOCK_BYTES ? bytes.n - at : BLOCK_BYTES, written = 0;
        apply_cipher(f, (struct span){bytes.p + at, n}, block);
        if (stream_write(f->fd, (struct span){block, n}, &written) != STREAM_DONE)
            return false;
    }
    return true;
}

static bool must_write(const struct spool *s, size_t more)
{
    if (s->stays)
        return false;
    if (s->file != NULL)
        return s->tail.n + more >= BLOCK_BYTES;
    return s->n >= VALUE_LARGE_BYTES &&
           atomic_load(&in_memory) + more > cgroup_buffer_size(SPOOL_MEMORY_BYTES);
}

void spool_add(struct spool *s, struct span bytes)
{
    if (bytes.n == 0)
        return;
    s->n += bytes.n;
    if (!must_write(s, bytes.n)) {
        text_add_span(&s->tail, bytes);
    } else if ((s->file != NULL || open_file(s)) && write_file(s->file, text_span(&s->tail)) &&
               write_file(s->file, bytes)) {
        text_free(&s->tail);
    } else {
        const char *error = strerror(errno);
        log_event(LOG_WARN, "spool.not_written", LOG_TEXT("directory", directory()),
                  LOG_TEXT("error", error),
                  LOG_TEXT("detail", "a large response stays in memory; set TMPDIR to a writable "
                                     "directory with free space"));
        s->stays = true;
        text_add_span(&s->tail, bytes);
    }
    count(s);
}

struct span spool_load(struct spool *s)
{
    if (s->file == NULL)
        return text_span(&s->tail);
    struct text all = TEXT_EMPTY;
    char *p = text_reserve(&all, s->n);
    while (all.n < s->n - s->tail.n) {
        ssize_t n = pread(s->file->fd, p + all.n, s->n - s->tail.n - all.n, (off_t)all.n);
        CHECK(n > 0 || (n < 0 && errno == EINTR));
        all.n += n > 0 ? (size_t)n : 0;
    }
    CHECK(EVP_EncryptInit_ex(s->file->cipher, NULL, NULL, NULL, counter_start) == 1);
    apply_cipher(s->file, (struct span){p, all.n}, p);
    text_add_span(&all, text_span(&s->tail));
    close_file(s);
    text_free(&s->tail);
    s->tail = all;
    count(s);
    return text_span(&s->tail);
}

void spool_unload(struct spool *s)
{
    if (s->file != NULL || !must_write(s, 0))
        return;
    struct spool loaded = *s;
    *s = (struct spool){0};
    spool_add(s, text_span(&loaded.tail));
    spool_free(&loaded);
}

void spool_free(struct spool *s)
{
    close_file(s);
    text_free(&s->tail);
    count(s);
    *s = (struct spool){0};
}

void spool_reset(struct spool *s)
{
    if (s->n >= VALUE_LARGE_BYTES)
        spool_free(s);
    text_reset(&s->tail);
    s->n = 0;
}

struct span spool_keep(struct spool *s, struct span value, struct arena *arena)
{
    if (value.n < VALUE_LARGE_BYTES)
        return arena_dup(arena, value);
    spool_add(s, value);
    return SPAN_NULL;
}
