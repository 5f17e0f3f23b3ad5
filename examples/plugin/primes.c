/* Counts the primes below input.limit. Each step checks one slice and stores a checkpoint, so a
 * crash repeats at most that slice. Build it against an installed holdfast:
 *
 *     cc $(pkg-config --cflags holdfast) -O2 -shared -fPIC -o primes.so primes.c
 */
#include <holdfast/plugin.h>
#include <stdio.h>
#include <stdlib.h>

enum { SLICE = 100000 };

static long number_at(struct holdfast_step *step, const char *pointer)
{
    const char *json = step->get(step, pointer);
    return json != NULL ? strtol(json, NULL, 10) : 0;
}

static bool is_prime(long n)
{
    for (long divisor = 2; divisor * divisor <= n; divisor++)
        if (n % divisor == 0)
            return false;
    return n >= 2;
}

static void count_primes(void *state, struct holdfast_step *step)
{
    (void)state;
    long limit = number_at(step, "/input/limit");
    long next = number_at(step, "/checkpoint/next");
    long count = number_at(step, "/checkpoint/count");
    if (limit <= 0) {
        step->decide(step, "{\"decision\":\"fail\",\"failure\":\"limit must be positive\"}");
        return;
    }
    for (long end = next + SLICE; next < end && next < limit; next++) {
        if (step->should_stop(step))
            return;
        count += is_prime(next);
    }
    char json[128];
    if (next < limit)
        (void)snprintf(json, sizeof(json),
                       "{\"decision\":\"continue\",\"checkpoint\":{\"next\":%ld,\"count\":%ld}}",
                       next, count);
    else
        (void)snprintf(json, sizeof(json), "{\"decision\":\"succeed\",\"output\":%ld}", count);
    step->decide(step, json);
}

const struct holdfast_plugin holdfast_plugin = {.abi = HOLDFAST_PLUGIN_ABI, .step = count_primes};
