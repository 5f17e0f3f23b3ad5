asyncapi: 3.0.0
info:
  title: holdfast on Kafka
  version: 1.0.0
  description: |
    The records that holdfast consumes and produces. Topic names carry the installation's prefix (default `holdfast.`).
    Schemas describe the JSON form; MessagePack has the same fields. Unknown fields are rejected by default.
  license:
    name: Apache 2.0
    url: https://www.apache.org/licenses/LICENSE-2.0
defaultContentType: application/json

servers:
  kafka:
    host: localhost:9092
    protocol: kafka
    description: The cluster that `kafka.bootstrap.servers` names.

channels:
  tasks:
    address: holdfast.tasks
    description: Task submissions and control. Records with the same key are applied in order.
    messages:
      task: {$ref: '#/components/messages/task'}
  intents:
    address: holdfast.intents
    description: Internal. Notifications of new operations, and claims for the failover audit. Dispatchers skip a notification with the header holdfast-claimed.
    messages:
      intent: {$ref: '#/components/messages/intent'}
      claimed: {$ref: '#/components/messages/claimed'}
  completions:
    address: holdfast.completions
    description: |
      Callbacks that report the outcome of an operation, read if `dispatch.completions` is set. Restrict writers with ACLs. The
      same body can be sent to `POST /v1/completions`.
    messages:
      completion: {$ref: '#/components/messages/completion'}
  wakeups:
    address: holdfast.wakeups
    description: Internal. Notifications that a run is ready.
    messages:
      wakeup: {$ref: '#/components/messages/wakeup'}
  results:
    address: holdfast.results
    description: |
      One event per outcome, published in Kafka transactions (read with `isolation.level=read_committed`), per run in
      commit order. CloudEvents 1.0 in binary mode.
    messages:
      runStarted: {$ref: '#/components/messages/runStarted'}
      runTakenOver: {$ref: '#/components/messages/runTakenOver'}
      submissionRolledBack: {$ref: '#/components/messages/submissionRolledBack'}
      operationCorrected: {$ref: '#/components/messages/operationCorrected'}
      operationApprovalRequested: {$ref: '#/components/messages/operationApprovalRequested'}
      operationApproved: {$ref: '#/components/messages/operationApproved'}
      runSucceeded: {$ref: '#/components/messages/runSucceeded'}
      runContinued: {$ref: '#/components/messages/runContinued'}
      runFailed: {$ref: '#/components/messages/runFailed'}
      runCancelled: {$ref: '#/components/messages/runCancelled'}
      operationSucceeded: {$ref: '#/components/messages/operationSucceeded'}
      operationFailed: {$ref: '#/components/messages/operationFailed'}
      operationUnknown: {$ref: '#/components/messages/operationUnknown'}
      operationNeedsDecision: {$ref: '#/components/messages/operationNeedsDecision'}
      operationCancelled: {$ref: '#/components/messages/operationCancelled'}
      operationContradiction: {$ref: '#/components/messages/operationContradiction'}
      submissionDuplicate: {$ref: '#/components/messages/submissionDuplicate'}
      submissionRejected: {$ref: '#/components/messages/submissionRejected'}
      stepEvent: {$ref: '#/components/messages/stepEvent'}
  deadLetters:
    address: holdfast.dead-letters
    description: Records that were refused, unchanged, with headers that say why.
    messages:
      deadLetter: {$ref: '#/components/messages/deadLetter'}
  relay:
    address: holdfast.relay
    description: Internal. The relay's recovery state; compacted, with one partition per shard.
    messages:
      identity: {$ref: '#/components/messages/identity'}

operations:
  readTasks:
    action: receive
    channel: {$ref: '#/channels/tasks'}
    summary: Pods, group holdfast-pods.
  sendIntents:
    action: send
    channel: {$ref: '#/channels/intents'}
    summary: Pods, after commit.
  readIntents:
    action: receive
    channel: {$ref: '#/channels/intents'}
    summary: Dispatchers, group holdfast-dispatchers.
  readCompletions:
    action: receive
    channel: {$ref: '#/channels/completions'}
    summary: Dispatchers, group holdfast-dispatchers-completions.
  sendWakeups:
    action: send
    channel: {$ref: '#/channels/wakeups'}
    summary: Pods, after commit.
  readWakeups:
    action: receive
    channel: {$ref: '#/channels/wakeups'}
    summary: Pods, group holdfast-wakeups.
  sendResults:
    action: send
    channel: {$ref: '#/channels/results'}
    summary: The relay, transactionally.
  sendDeadLetters:
    action: send
    channel: {$ref: '#/channels/deadLetters'}
    summary: Pods.
  sendIdentity:
    action: send
    channel: {$ref: '#/channels/relay'}
    summary: The relay, in the transaction of the batch it names.
  readIdentity:
    action: receive
    channel: {$ref: '#/channels/relay'}
    summary: The relay, at start and after a commit with an unknown outcome.

components:
  schemas:
    # What `input` holds for the built-in handler `plan`.
    plan:
      schemaFormat: application/schema+json;version=draft-2020-12
      schema: {$ref: './json/plan.schema.json'}
  messages:
    task:
      name: task
      title: A submission, call, cancel, retry, signal or signal_or_start
      description: Optional headers content-type, traceparent, tracestate (W3C).
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/task.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    intent:
      name: intent
      title: An operation was registered
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/intent.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: run_id}
    claimed:
      name: claimed
      title: An operation was claimed
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/intent.claimed.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: run_id}
    completion:
      name: completion
      title: A callback that reports an operation's outcome
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/completion.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: run_id}
    wakeup:
      name: wakeup
      title: A run is due
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/wakeup.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: run_id}
    runStarted:
      name: runStarted
      title: run.started
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.run.started.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    runTakenOver:
      name: runTakenOver
      title: run.taken_over
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.run.taken_over.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    submissionRolledBack:
      name: submissionRolledBack
      title: submission.rolled_back
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.submission.rolled_back.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationCorrected:
      name: operationCorrected
      title: operation.corrected
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.corrected.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationApprovalRequested:
      name: operationApprovalRequested
      title: operation.approval_requested
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.approval_requested.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationApproved:
      name: operationApproved
      title: operation.approved
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.approved.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    runSucceeded:
      name: runSucceeded
      title: run.succeeded
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.run.succeeded.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    runContinued:
      name: runContinued
      title: run.continued
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.run.continued.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    runFailed:
      name: runFailed
      title: run.failed
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.run.failed.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    runCancelled:
      name: runCancelled
      title: run.cancelled
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.run.cancelled.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationSucceeded:
      name: operationSucceeded
      title: operation.succeeded
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.succeeded.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationFailed:
      name: operationFailed
      title: operation.failed
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.failed.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationUnknown:
      name: operationUnknown
      title: operation.unknown
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.unknown.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationNeedsDecision:
      name: operationNeedsDecision
      title: operation.needs_decision
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.needs_decision.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationCancelled:
      name: operationCancelled
      title: operation.cancelled
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.cancelled.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    operationContradiction:
      name: operationContradiction
      title: operation.contradiction
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.operation.contradiction.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    submissionDuplicate:
      name: submissionDuplicate
      title: submission.duplicate
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.submission.duplicate.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    submissionRejected:
      name: submissionRejected
      title: submission.rejected
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.submission.rejected.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    stepEvent:
      name: stepEvent
      title: An event that a step emitted
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.headers.schema.json'}
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/result.event.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: task_id}
    deadLetter:
      name: deadLetter
      title: A refused record
      description: The payload is the original record, unchanged.
      headers:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/dead-letter.headers.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: the record's own key}
    identity:
      name: identity
      title: The last published batch of a shard
      payload:
        schemaFormat: application/schema+json;version=draft-2020-12
        schema: {$ref: './json/relay-identity.schema.json'}
      bindings:
        kafka:
          key: {type: string, description: the shard's number}
