// Preloaded into PostgreSQL: a read takes 1 ms, unless read-ahead would have fetched its page.
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { EXTENT_BYTES = 128 << 10, EXTENTS = 64 };

// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name)
__attribute__((visibility("default"))) ssize_t pread(int fd, void *buffer, size_t size, off_t at)
{
    static uint64_t fetched[EXTENTS];
    static unsigned next;
    uint64_t extent = (uint64_t)fd << 40 | (uint64_t)(at / EXTENT_BYTES);
    unsigned i = 0;
    while (i < EXTENTS && fetched[i] != extent)
        i++;
    if (i == EXTENTS) {
        fetched[next++ % EXTENTS] = extent;
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    }
    return syscall(SYS_pread64, fd, buffer, size, at);
}
