// Ports of the drill in front of Kafka's brokers, for pods that shall lose sight of them. Clients
// go to the addresses that brokers advertise; `kafka.address.map` leads those pods to the ports.
#include "drill/drill_int.h"

enum { ASK_MS = 20000 };

static bool open_fronts(struct letter *l)
{
    struct drill *d = l->drill;
    struct broker_place *places = arena_array(d->arena, DRILL_MAX_BROKERS, sizeof *places);
    struct text names CLEANUP(text_free) = TEXT_EMPTY, map CLEANUP(text_free) = TEXT_EMPTY;
    struct broker_error error;
    size_t n;
    if (broker_places(d->broker, ASK_MS, places, DRILL_MAX_BROKERS, &n, &error) != BROKER_OK)
        return letter_unreached(l, "cannot list the brokers: %s", error.text);
    if (n > DRILL_MAX_BROKERS)
        return letter_unreached(l, "the cluster has %zu brokers; the drill supports %d", n,
                                DRILL_MAX_BROKERS);
    for (size_t i = 0; i < n; i++) {
        d->kafka[i] = proxy_front(d->proxy, places[i].host, places[i].port);
        if (d->kafka[i] == NULL)
            return letter_unreached(l, "cannot open a proxy port for %s", places[i].advertised);
        text_addf(&names, "%s%s", i > 0 ? "," : "", places[i].advertised);
        text_addf(&map, "%s%s=127.0.0.1:%u", i > 0 ? "," : "", places[i].advertised,
                  front_port(d->kafka[i]));
    }
    d->kafka_names = arena_printf(d->arena, "kafka.bootstrap.servers=%s", names.p);
    d->kafka_map = arena_printf(d->arena, "kafka.address.map=%s", map.p);
    d->n_kafka = n;
    return true;
}

bool brokers_front(struct letter *l)
{
    struct drill *d = l->drill;
    if (d->n_kafka == 0 && !open_fronts(l))
        return false;
    CHECK(d->n_sets + 2 <= DRILL_MAX_SETS);
    d->sets[d->n_sets++] = d->kafka_names;
    d->sets[d->n_sets++] = d->kafka_map;
    return true;
}

void brokers_set(struct drill *d, enum front_mode mode)
{
    for (size_t i = 0; i < d->n_kafka; i++)
        front_set(d->kafka[i], mode, 0);
}

void brokers_cut(struct drill *d)
{
    for (size_t i = 0; i < d->n_kafka; i++)
        front_cut(d->kafka[i]);
}
