/* The set-up that the producer and the consumer share. Errors end the program. */
#ifndef CLIENT_H
#define CLIENT_H

#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>

static inline _Noreturn void die(const char *message)
{
    (void)fprintf(stderr, "%s\n", message);
    exit(EXIT_FAILURE);
}

static inline long number_argument(const char *text)
{
    char *end;
    long number = strtol(text, &end, 10);
    if (*end != '\0' || number < 1 || number > 100000)
        die("numbers must be between 1 and 100000");
    return number;
}

static inline void configure(rd_kafka_conf_t *conf, const char *name, const char *value)
{
    char error[512];
    if (rd_kafka_conf_set(conf, name, value, error, sizeof error) != RD_KAFKA_CONF_OK)
        die(error);
}

/* Takes ownership of conf. */
static inline rd_kafka_t *open_client(rd_kafka_type_t type, rd_kafka_conf_t *conf)
{
    const char *broker = getenv("BROKER");
    if (broker == NULL || *broker == '\0')
        die("set BROKER to Kafka's HOST:PORT");
    configure(conf, "bootstrap.servers", broker);
    char error[512];
    rd_kafka_t *kafka = rd_kafka_new(type, conf, error, sizeof error);
    if (kafka == NULL)
        die(error);
    return kafka;
}

#endif
