/* Replaces tools.c in `make test`. Each tool appends "TOOL TASK" to effects.log, unless the file
 * refuse-TOOL-TASK exists. */
#include <holdfast/worker.h>

static void fake(struct hf_op *op)
{
    if (access(hf_format(op, "refuse-%s-%s", op->tool, op->task_id), F_OK) == 0) {
        hf_reject(op, NULL, "the test refuses it");
        return;
    }
    FILE *log = fopen("effects.log", "a");
    if (log == NULL)
        return;
    (void)fprintf(log, "%s %s\n", op->tool, op->task_id);
    if (fclose(log) == 0)
        hf_done(op, hf_json(op, "{'ip': '10.0.0.1'}"));
}

HF_TOOL(fake, .name = "allocate");
HF_TOOL(fake, .name = "release");
HF_TOOL(fake, .name = "add_name");
HF_TOOL(fake, .name = "remove_name");
HF_TOOL(fake, .name = "activate");
HF_TOOL(fake, .name = "charge");
HF_TOOL(fake, .name = "remind");
