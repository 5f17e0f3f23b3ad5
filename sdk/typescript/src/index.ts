export { ApiError, ResultGone, TaskNotFound } from "./api.js";
export type { Approval, ApprovalFilter, RunFilter, RunInfo, RunStatus, Schedule, ScheduleOptions } from "./api.js";
export { App } from "./app.js";
export type { FailedRun, Operation, Schema, Task, TaskOptions, Tool, ToolOptions } from "./app.js";
export type { BatchFunction, BatchResults } from "./batch.js";
export { Client } from "./client.js";
export type { ClientOptions, Submission, SubmitOptions } from "./client.js";
export type { CallOptions, ChildOptions, Context, StepOptions } from "./context.js";
export type { DatabaseAdapter, SqlClient } from "./database/adapter.js";
export type { Queryable } from "./database/connection.js";
export { enqueue } from "./database/enqueue.js";
export type { Enqueued, EnqueueOptions } from "./database/enqueue.js";
export type { TransactionalToolOptions } from "./database/tool.js";
export type { EntityFunction, EntityKey, EntityOptions } from "./entity.js";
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
export type { Json } from "./json.js";
export type { MessageHeaders, Published } from "./publish.js";
export type { KafkaRecord } from "./records.js";
export { KafkaError } from "./kafka/connection.js";
export type { KafkaOptions } from "./kafka/options.js";
export { writeChunk } from "./live.js";
export type { Request } from "./live.js";
export { logContext } from "./logs.js";
export type { LogContext } from "./logs.js";
export { Accepted } from "./tools.js";
export type { Handle } from "./action.js";
export type { ConnectOptions, Worker } from "./serving.js";
export type { Retry } from "./steps.js";
export { NoReply } from "./streams.js";
export type { StreamEvent, StreamOptions } from "./streams.js";
export { undo } from "./undo.js";
export type { Undo } from "./undo.js";
export type { Duration } from "./values.js";
export { ContinueAsNew } from "./continuation.js";
