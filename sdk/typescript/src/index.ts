export { ApiError, ResultGone, TaskNotFound } from "./api.js";
export type { Approval, ApprovalFilter, RunFilter, RunInfo, RunStatus, Schedule, ScheduleOptions } from "./api.js";
export { App } from "./app.js";
export type { CallOutcome } from "./errors.js";
export type { FailedRun, Operation, Schema, Task, TaskOptions, Tool, ToolOptions, UndoneCall } from "./app.js";
export type { BatchFunction, BatchResults } from "./run/batch.js";
export { Client } from "./client.js";
export type { ClientOptions, Submission, SubmitOptions } from "./client.js";
export type { CallOptions, ChildOptions, Context, StepOptions } from "./context.js";
export type { DatabaseAdapter, SqlClient } from "./database/adapter.js";
export type { Queryable } from "./database/connection.js";
export { enqueue } from "./database/enqueue.js";
export type { Enqueued, EnqueueOptions } from "./database/enqueue.js";
export type { TransactionalToolOptions } from "./database/tool.js";
export type { EntityFunction, EntityKey, EntityOptions } from "./run/entity.js";
export {
  ActionFailed,
  CallFailed,
  ChildFailed,
  Fail,
  HoldfastError,
  NotSent,
  Rejected,
  RetryAfter,
  SignalTimeout,
  StepFailed,
  TaskFailed,
} from "./errors.js";
export type { ResultEvent } from "./events.js";
export type { Invocation, Middleware } from "./hooks.js";
export type { Json } from "./values/json.js";
export type { MessageHeaders, Published } from "./run/publish.js";
export type { KafkaRecord } from "./records.js";
export { KafkaError } from "./kafka/connection.js";
export type { KafkaOptions } from "./kafka/options.js";
export { writeChunk } from "./run/live.js";
export type { Request } from "./run/live.js";
export { logContext } from "./worker/logs.js";
export type { LogContext } from "./worker/logs.js";
export { Accepted } from "./tools/tools.js";
export type { Handle } from "./run/action.js";
export type { ConnectOptions, Worker } from "./serving.js";
export type { Retry } from "./run/steps.js";
export { NoReply } from "./streams.js";
export type { StreamEvent, StreamOptions } from "./streams.js";
export { undo } from "./tools/undo.js";
export type { Undo } from "./tools/undo.js";
export type { Duration } from "./values/values.js";
export { ContinueAsNew } from "./run/continuation.js";
