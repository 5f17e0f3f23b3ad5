#include "cli/dev/ports.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

struct sockaddr_in ports_loopback(uint16_t port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

int ports_listen(uint16_t port)
{
    const struct sockaddr_in address = ports_loopback(port);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(fd, (const struct sockaddr *)&address, sizeof(address)) == 0 &&
        listen(fd, SOMAXCONN) == 0)
        return fd;
    close(fd);
    return -1;
}

uint16_t ports_choose(const struct stack *stack, const char *name)
{
    struct text path CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&path, "%s/%s.port", stack->dir, name);
    uint16_t port = 0;
    FILE *file = fopen(path.p, "re");
    if (file != NULL) {
        char digits[8];
        if (fgets(digits, sizeof(digits), file) != NULL)
            port = (uint16_t)strtoul(digits, NULL, 10);
        (void)fclose(file);
    }
    int probe = port != 0 ? ports_listen(port) : -1;
    if (probe >= 0) {
        close(probe);
        return port;
    }
    if (port != 0)
        printf("port %u is in use; %s gets another\n", port, name);
    port = process_free_port();
    file = fopen(path.p, "we");
    if (file != NULL) {
        (void)fprintf(file, "%u\n", port);
        (void)fclose(file);
    }
    return port;
}
