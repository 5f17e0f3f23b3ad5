// The functions behind the rows of table.c; one file a verb.
#ifndef HOLDFAST_CLI_COMMANDS_H
#define HOLDFAST_CLI_COMMANDS_H

struct invocation;

int command_up(struct invocation *inv);
int command_run(struct invocation *inv);
int command_serve(struct invocation *inv);
int command_list(struct invocation *inv);
int command_failures(struct invocation *inv);
int command_audit(struct invocation *inv);
int command_status(struct invocation *inv);
int command_wait(struct invocation *inv);
int command_bulk_retry(struct invocation *inv);
int command_bulk_cancel(struct invocation *inv);
int command_dlq_show(struct invocation *inv);
int command_dlq_replay(struct invocation *inv);
int command_handler_pause(struct invocation *inv);
int command_handler_resume(struct invocation *inv);
int command_tool_pause(struct invocation *inv);
int command_tool_resume(struct invocation *inv);
int command_migrate(struct invocation *inv);
int command_topics_apply(struct invocation *inv);
int command_topics_check(struct invocation *inv);
int command_submit(struct invocation *inv);
int command_tail(struct invocation *inv);
int command_show(struct invocation *inv);
int command_cancel(struct invocation *inv);
int command_retry(struct invocation *inv);
int command_rollback(struct invocation *inv);
int command_steps(struct invocation *inv);
int command_stream(struct invocation *inv);
int command_state(struct invocation *inv);
int command_op_correct(struct invocation *inv);
int command_signal(struct invocation *inv);
int command_event_list(struct invocation *inv);
int command_op_list(struct invocation *inv);
int command_op_export(struct invocation *inv);
int command_bulk_resolve(struct invocation *inv);
int command_op_show(struct invocation *inv);
int command_op_resolve(struct invocation *inv);
int command_op_undone(struct invocation *inv);
int command_op_cancel(struct invocation *inv);
int command_op_raise(struct invocation *inv);
int command_op_compensate(struct invocation *inv);
int command_tool_check(struct invocation *inv);
int command_retention_show(struct invocation *inv);
int command_retention_set(struct invocation *inv);
int command_purge(struct invocation *inv);
int command_erase(struct invocation *inv);
int command_replay(struct invocation *inv);
int command_rekey(struct invocation *inv);
int command_decrypt(struct invocation *inv);
int command_doctor(struct invocation *inv);
int command_config_print(struct invocation *inv);
int command_config_check(struct invocation *inv);
int command_config_docs(struct invocation *inv);
int command_config_sample(struct invocation *inv);
int command_drill(struct invocation *inv);
int command_failover_audit(struct invocation *inv);
int command_schedule_set(struct invocation *inv);
int command_schedule_list(struct invocation *inv);
int command_schedule_run(struct invocation *inv);
int command_schedule_pause(struct invocation *inv);
int command_schedule_resume(struct invocation *inv);
int command_schedule_delete(struct invocation *inv);
int command_gate_status(struct invocation *inv);
int command_gate_open(struct invocation *inv);
int command_gate_close(struct invocation *inv);
int command_dlq_list(struct invocation *inv);
int command_man(struct invocation *inv);
int command_docs(struct invocation *inv);
int command_completion(struct invocation *inv);

#endif
