/* Sends the tasks NAME-1 to NAME-COUNT as MessagePack. */
#include <msgpack.h>
#include <string.h>

#include "client.h"

static void pack_text(msgpack_packer *packer, const char *text)
{
    msgpack_pack_str_with_body(packer, text, strlen(text));
}

static void pack_field(msgpack_packer *packer, const char *name, const char *text)
{
    pack_text(packer, name);
    pack_text(packer, text);
}

static void pack_task(msgpack_packer *packer, const char *task_id, long work_ms)
{
    msgpack_pack_map(packer, 4);
    pack_field(packer, "task_id", task_id);
    pack_field(packer, "request_id", task_id); /* tells its rejection from that of a signal */
    pack_field(packer, "handler", "invoice");
    pack_text(packer, "input");
    msgpack_pack_map(packer, 2);
    pack_field(packer, "customer", "The \"Corner\" Shop");
    pack_text(packer, "work_ms");
    msgpack_pack_long(packer, work_ms);
}

static void send_task(rd_kafka_t *kafka, const char *task_id, long work_ms)
{
    msgpack_sbuffer value;
    msgpack_packer packer;
    msgpack_sbuffer_init(&value);
    msgpack_packer_init(&packer, &value, msgpack_sbuffer_write);
    pack_task(&packer, task_id, work_ms);
    rd_kafka_resp_err_t error = rd_kafka_producev(
        kafka, RD_KAFKA_V_TOPIC("holdfast.tasks"), RD_KAFKA_V_KEY(task_id, strlen(task_id)),
        RD_KAFKA_V_VALUE(value.data, value.size), RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY),
        RD_KAFKA_V_HEADER("content-type", "application/msgpack", -1), RD_KAFKA_V_END);
    msgpack_sbuffer_destroy(&value);
    if (error)
        die(rd_kafka_err2str(error));
}

static void check_delivery(rd_kafka_t *kafka, const rd_kafka_message_t *message, void *opaque)
{
    (void)kafka;
    (void)opaque;
    if (message->err)
        die(rd_kafka_err2str(message->err));
    if (message->offset < 0)
        die("Kafka reported no offset for a task; send the tasks again");
}

int main(int argc, char **argv)
{
    if (argc != 4)
        die("usage: produce NAME COUNT WORK_MS");
    long count = number_argument(argv[2]), work_ms = number_argument(argv[3]);
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    configure(conf, "enable.idempotence", "true");
    configure(conf, "max.in.flight", "1"); /* or a refused record can be reported as delivered */
    configure(conf, "partitioner", "murmur2_random"); /* that of holdfast's own clients */
    rd_kafka_conf_set_dr_msg_cb(conf, check_delivery);
    rd_kafka_t *kafka = open_client(RD_KAFKA_PRODUCER, conf);
    for (long n = 1; n <= count; n++) {
        char task_id[200];
        if (snprintf(task_id, sizeof task_id, "%s-%ld", argv[1], n) >= (int)sizeof task_id)
            die("NAME is too long");
        send_task(kafka, task_id, work_ms);
        rd_kafka_poll(kafka, 0);
    }
    if (rd_kafka_flush(kafka, 60000))
        die("Kafka has not confirmed every task; check BROKER and send them again");
    rd_kafka_destroy(kafka);
    return EXIT_SUCCESS;
}
