/* exec_handler SAVES: an exec handler that stores SAVES checkpoints, each acknowledged before the
 * next, and succeeds. The output is the monotonic time at which the step started. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

int main(int argc, char **argv)
{
    long saves = argc > 1 ? strtol(argv[1], NULL, 10) : 0;
    char *line = NULL;
    size_t capacity = 0;
    setvbuf(stdout, NULL, _IOLBF, 0);
    while (getline(&line, &capacity, stdin) > 0) {
        if (!strstr(line, "\"context\""))
            continue;
        struct timespec started;
        clock_gettime(CLOCK_MONOTONIC, &started);
        for (long step = 0; step < saves; step++) {
            printf("{\"save\":{\"step\":%ld}}\n", step);
            if (getline(&line, &capacity, stdin) <= 0 || strstr(line, "{\"revision\"") != line)
                return 1;
        }
        printf("{\"decision\":\"succeed\",\"output\":{\"started_us\":%lld}}\n",
               started.tv_sec * 1000000LL + started.tv_nsec / 1000);
    }
    free(line);
    return 0;
}
