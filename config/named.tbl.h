/* NAMED(section, name, KIND, default, min, max, unit or words, flags, sentence): options of the
 * sections that repeat, [tool.NAME] and [handler.NAME]. Kinds as in options.tbl.h, and STATUSES:
 * numbers as "400-404,410". DECLARED: stored with each operation of the tool, and decides about it
 * whatever the file says later. OVERALL: a limit that the database keeps over all pods. SHOWN:
 * stored also where it is the default. */
/* clang-format off */

NAMED(tool, kind, CHOICE, "http", 0, 0, "http|mcp|exec", SHOWN, "How the tool is called")
NAMED(tool, url, TEXT, "", 0, 0, "", 0, "Address of a tool of kind http, or of an MCP server (streamable HTTP). For kind = http, {name} in the path or query is filled from the request; the host is fixed")
NAMED(tool, method, CHOICE, "POST", 0, 0, "POST|PUT|PATCH|DELETE|GET", 0, "HTTP method")
NAMED(tool, encoding, CHOICE, "auto", 0, 0, "auto|json|form|query", 0,
      "kind = http: how the request is sent. auto: query for GET, form if header.Content-Type names a form, otherwise json")
NAMED(tool, response, CHOICE, "auto", 0, 0, "auto|json|text|base64|ignore", 0,
      "kind = http or exec: how a successful response becomes the result. auto: JSON, or a string for text/plain and program output")
NAMED(tool, command, TEXT, "", 0, 0, "", 0,
      "kind = exec: the program that is run once an operation; kind = mcp without url: the MCP server (stdio). For /bin/sh")
NAMED(tool, env, TEXT, "", 0, 0, "", 0,
      "Environment variables that the program of kind exec, or the MCP server of a command, inherits besides PATH, HOME, USER, TMPDIR, LANG, LC_* and TZ: names, separated by commas")
NAMED(tool, credential_env, TEXT, "", 0, 0, "", 0, "Environment variable that holds the credential")
NAMED(tool, credential_file, TEXT, "", 0, 0, "", 0, "File that holds the credential; read again for each call")
NAMED(tool, credential_header, TEXT, "Authorization", 0, 0, "", 0, "Header in which the credential is sent")
NAMED(tool, credential_prefix, TEXT, "Bearer", 0, 0, "", 0,
      "What stands before the credential in that header; a blank comes between when it ends with a letter or digit")
NAMED(tool, oauth_token_url, TEXT, "", 0, 0, "", 0,
      "OAuth2 token endpoint for the client credentials grant. The credential is then the client secret, and calls carry the access token")
NAMED(tool, oauth_client_id, TEXT, "", 0, 0, "", 0, "OAuth2 client ID")
NAMED(tool, oauth_scope, TEXT, "", 0, 0, "", 0, "OAuth2 scopes, separated by spaces")
NAMED(tool, oauth_audience, TEXT, "", 0, 0, "", 0, "The audience parameter of the token request, if the provider needs one")
NAMED(tool, oauth_auth, CHOICE, "basic", 0, 0, "basic|body", 0, "Send the client ID and secret with HTTP Basic authentication or in the form body")

NAMED(tool, capability, CHOICE, "none", 0, 0, "none|idempotency_key|deterministic_id|query|safe_to_repeat", DECLARED | SHOWN,
      "What makes a second attempt safe when the outcome of the first is unknown. none: nothing does; a person decides")
NAMED(tool, max_attempts, INT, "5", 1, 1000, "", DECLARED,
      "capability = safe_to_repeat: attempts before the operation fails. Attempts that were not executed (no connection, 401, 429) do not count")
NAMED(tool, retention_ms, INT, "0", 0, 31536000000, "ms", DECLARED,
      "How long the remote remembers an idempotency key, counted from the first attempt that may have been sent")
NAMED(tool, scope, CHOICE, "endpoint", 0, 0, "endpoint|account", DECLARED,
      "Within what the remote tells keys apart; recorded for people: our keys are unique within both")
NAMED(tool, key_scope, CHOICE, "run", 0, 0, "run|submission", DECLARED | SHOWN,
      "submission: where an effect of an earlier run is in doubt, a retried run uses its key, and meets it. What was not sent, was refused or is done anew has a key of its own")
NAMED(tool, idempotency_header, TEXT, "Idempotency-Key", 0, 0, "", DECLARED, "Header in which the key is sent. Empty: in none")
NAMED(tool, key_quoted, BOOL, "false", 0, 0, "", DECLARED, "The key in double quotes, as the IETF draft has it")
NAMED(tool, key_field, TEXT, "", 0, 0, "", DECLARED,
      "JSON pointer to a member of the request in which the key is sent, too (/metadata/name); it must not be in the request yet")
NAMED(tool, key_length, INT, "0", 0, 51, "characters", DECLARED,
      "0: the key is sent as it is, up to 200 characters. 16 and more: instead of it, and of the operation's name in headers and environment, so many characters (a to z, 2 to 7) of its HMAC-SHA-256, for remotes whose limit is lower and for names that must not leave the house")
NAMED(tool, key_secret_env, TEXT, "", 0, 0, "", 0, "Environment variable that holds the secret of key_length. It must never change: a mark of it is stored with each operation, and nothing is sent under another")
NAMED(tool, key_secret_file, TEXT, "", 0, 0, "", 0, "File that holds it")
NAMED(tool, replays_errors, BOOL, "false", 0, 0, "", DECLARED,
      "The remote answers a repeated key with its first answer even if that was an error: then an error is not asked for again soon")
NAMED(tool, replayed_header, TEXT, "", 0, 0, "", DECLARED,
      "Header by which it marks such a repeated answer (Idempotent-Replayed): a refusal that carries it was the answer to every attempt under the key, and settles")
NAMED(tool, conflict_statuses, STATUSES, "422", 100, 599, "", DECLARED,
      "What the remote answers to a known key with other parameters: on a repeated key an alarm, never a refusal")
NAMED(tool, in_progress_statuses, STATUSES, "202,409", 100, 599, "", DECLARED,
      "Taken, and not done yet: the outcome is unknown until the remote is asked, completes it, or answers the same key. Without 202: taken is done")

NAMED(tool, query_url, TEXT, "", 0, 0, "", 0,
      "Where the remote is asked by GET what became of an operation; {operation_id} is the key it was sent under, {remote_id} the remote's own")
NAMED(tool, query, BOOL, "false", 0, 0, "", DECLARED, "A tool with idempotency keys is asked before a key is repeated")
NAMED(tool, query_found_statuses, STATUSES, "200-299", 100, 599, "", DECLARED, "Statuses of an answer that may have found it")
NAMED(tool, query_absent_statuses, STATUSES, "404,410", 100, 599, "", DECLARED, "Statuses that say that there is no such operation")
NAMED(tool, query_found, TEXT, "", 0, 0, "", DECLARED,
      "JSON pointer into a found answer to what was found, which is the result; null, false or an empty list: not found")
NAMED(tool, query_absent, TEXT, "", 0, 0, "", DECLARED,
      "JSON pointer that, when it leads to something else than null, false or an empty list, says that there is no such operation")
NAMED(tool, state, TEXT, "", 0, 0, "", DECLARED, "JSON pointer into what was found to its state. Empty: found is succeeded")
NAMED(tool, state_succeeded, TEXT, "succeeded,completed", 0, 0, "", DECLARED, "States that are a success")
NAMED(tool, state_failed, TEXT, "failed,rejected", 0, 0, "", DECLARED, "States that are a definite failure; any other state is asked again")
NAMED(tool, absent_is_final_after_ms, INT, "0", 0, 31536000000, "ms", DECLARED,
      "How long after an attempt could last arrive \"there is none\" is a fact, and the operation may be sent again. 0: it never is")
NAMED(tool, escalate_after_ms, INT, "0", 0, 31536000000, "ms", DECLARED,
      "How long an operation may be unknown before a person is called. 0: never")
NAMED(tool, tag, TEXT, "", 0, 0, "", DECLARED,
      "deterministic_id: JSON pointer into what was found to the key it was created under")
NAMED(tool, owner, TEXT, "", 0, 0, "", DECLARED, "deterministic_id: JSON pointer into what was found to its owner")
NAMED(tool, owner_is, TEXT, "", 0, 0, "", DECLARED, "What that owner must be")
NAMED(tool, spec, TEXT, "", 0, 0, "", DECLARED, "deterministic_id: JSON pointer into what was found to its specification")
NAMED(tool, spec_is, TEXT, "", 0, 0, "", DECLARED,
      "JSON pointer into the request to what that specification must contain. Empty: the whole request")

NAMED(tool, timeout_ms, INT, "10000", 10, 600000, "ms", DECLARED | SHOWN,
      "How long a request may take; then its outcome is unknown")
NAMED(tool, connect_timeout_ms, INT, "3000", 10, 600000, "ms", 0, "How long connecting may take; then nothing was sent")
NAMED(tool, max_response_bytes, INT, "262144", 1, 900000, "bytes", 0, "Largest answer that is read")
NAMED(tool, final_statuses, STATUSES, "400,402-407,410-417,422", 100, 599, "", DECLARED,
      "Statuses that are a definite refusal: the operation failed")
NAMED(tool, not_acted_statuses, STATUSES, "429", 100, 599, "", DECLARED,
      "Statuses that are the remote's word that it did not act: tried again later. From 500 on only with not_acted_header")
NAMED(tool, not_acted_header, TEXT, "", 0, 0, "", DECLARED,
      "Header by which the tool itself marks a status from 500 on in not_acted_statuses. Without the mark a gateway may have said it after the tool acted: unknown")
NAMED(tool, final_exits, STATUSES, "64,65", 1, 255, "", DECLARED, "kind = exec: exit codes that are a definite refusal")
NAMED(tool, not_acted_exits, STATUSES, "75", 1, 255, "", DECLARED,
      "kind = exec: exit codes by which the program says that it did not act. Any other but 0: unknown")
NAMED(tool, max_in_flight, INT, "100", 1, 100000, "", 0, "Requests to this tool in flight at most, per pod")
NAMED(tool, max_in_flight_total, INT, "0", 0, 1000000, "", OVERALL, "The same over all pods. 0: no limit")
NAMED(tool, rate_per_s, INT, "0", 0, 1000000, "/s", OVERALL, "Requests per second over all pods. 0: no limit")
NAMED(tool, rate_burst, INT, "0", 0, 1000000, "", OVERALL, "How many of them at once. 0: as many as a second's")
NAMED(tool, on_cancel, CHOICE, "finish", 0, 0, "finish|remote_cancel|compensate", DECLARED | SHOWN,
      "What happens to an operation in flight when its run is cancelled")
NAMED(tool, compensate_tool, TEXT, "", 0, 0, "", DECLARED, "The tool that undoes an effect of this one")
NAMED(tool, compensate_request, TEXT, "", 0, 0, "", DECLARED,
      "What that tool is told: a JSON object in which {\"$ref\": \"/request/…\"} stands for a value of the undone operation: operation_id, key, run_id, tenant_id, task_id, step_id, remote_id, request, result. Empty: operation_id, key, remote_id and result")
NAMED(tool, remote_id, TEXT, "/id", 0, 0, "", DECLARED, "Where the remote's answer has its own name for the effect: a JSON pointer (RFC 6901)")
NAMED(tool, remote_cancel_tool, TEXT, "", 0, 0, "", DECLARED, "The tool that asks this one's remote to stop")
NAMED(tool, remote_cancel_request, TEXT, "", 0, 0, "", DECLARED, "What that tool is told, as compensate_request")
NAMED(tool, ca_file, TEXT, "", 0, 0, "", 0, "Certificates (PEM) of who may have signed the remote's. Empty: the system's")
NAMED(tool, cert_file, TEXT, "", 0, 0, "", 0, "Client certificate (PEM) for mutual TLS; read again for each connection")
NAMED(tool, key_file, TEXT, "", 0, 0, "", 0, "Unencrypted private key (PEM) of the client certificate. Empty: it is in cert_file")
NAMED(tool, proxy, TEXT, "", 0, 0, "", SECRET, "Proxy to tunnel through with CONNECT: http://[user:password@]host:port or https://. Proxy environment variables are ignored")
NAMED(tool, allow_private, BOOL, "false", 0, 0, "", 0, "The address may be loopback, link-local or private")

NAMED(tool, mask, TEXT, "", 0, 0, "", 0,
      "JSON pointers into requests and answers of this tool, separated by commas: not shown to people, and not kept in evidence")

NAMED(tool, mcp_tool, TEXT, "", 0, 0, "", 0, "kind = mcp: name of the tool at the server. Empty: as here")
NAMED(tool, operation_argument, TEXT, "", 0, 0, "", DECLARED,
      "kind = mcp: argument in which the key is sent; _meta has it always. It must not be in the request yet")
NAMED(tool, honest_errors, BOOL, "false", 0, 0, "", DECLARED,
      "kind = mcp: protocol errors by which a server refuses before it executes count: bad parameters as a refusal, no such method and the like as its word that it did not act. Without it every error is unknown")
NAMED(tool, tool_errors, CHOICE, "unknown", 0, 0, "unknown|final|not_acted", DECLARED,
      "kind = mcp: what a result with isError says: nothing certain (the tool ran, and may have acted before it failed), a definite refusal, or that it did not act")
NAMED(tool, mcp_revision, CHOICE, "auto", 0, 0, "auto|2025-03-26|2025-06-18|2025-11-25|2026-07-28|2024-11-05", 0,
      "kind = mcp: the protocol revision that is spoken. auto: the newest that the server speaks, too. 2024-11-05 is for stdio only")

NAMED(handler, kind, CHOICE, "exec", 0, 0, "plan|exec|http|plugin|command", 0, "What executes a step; see HANDLERS.md")
NAMED(handler, command, TEXT, "", 0, 0, "", 0, "Command line of the child processes, for /bin/sh")
NAMED(handler, env, TEXT, "", 0, 0, "", 0,
      "Environment variables that a child process inherits besides PATH, HOME, USER, TMPDIR, LANG, LC_* and TZ: names, separated by commas")
NAMED(handler, processes, INT, "4", 1, 1000, "", 0, "Child processes; each works on one step at a time")
NAMED(handler, url, TEXT, "", 0, 0, "", 0, "kind = http: where the step context is posted")
NAMED(handler, secret_env, TEXT, "", 0, 0, "", 0, "kind = http: environment variable that holds the signing secret, at least 24 bytes in base64")
NAMED(handler, secret_file, TEXT, "", 0, 0, "", 0, "kind = http: file that holds the signing secret")
NAMED(handler, ca_file, TEXT, "", 0, 0, "", 0, "kind = http: CA certificates that verify the service. Empty: those of the system")
NAMED(handler, allow_private, BOOL, "true", 0, 0, "", 0, "kind = http: the address may be loopback, link-local or private")
NAMED(handler, max_in_flight, INT, "500", 1, 100000, "", 0, "kind = http: concurrent requests per pod, also limited by pool.max_running")
NAMED(handler, library, TEXT, "", 0, 0, "", 0, "kind = plugin: path of the shared object")
NAMED(handler, argument, TEXT, "", 0, 0, "", 0, "kind = plugin: text passed to the plugin's open function")
NAMED(handler, threads, INT, "16", 1, 1000, "", 0, "kind = plugin: concurrent steps per pod")
NAMED(handler, max_steps, INT, "0", 0, 1000000000, "", 0, "Replace a child process after it has executed this many steps. 0: never")
NAMED(handler, prefetch_ms, INT, "50", 0, 1000, "ms", 0,
      "If steps are shorter than this, lease this much work per process in advance. 0: lease a run only when a process is free")
NAMED(handler, max_concurrency, INT, "0", 0, 1000000, "", 0, "Steps that may execute at once across all pods. 0: no limit")
NAMED(handler, rate_limit, INT, "0", 0, 1000000, "", 0, "Steps that may start per rate_period_ms across all pods. 0: no limit")
NAMED(handler, rate_period_ms, INT, "1000", 1000, 86400000, "ms", 0, "Period of rate_limit")
NAMED(handler, rate_burst, INT, "0", 0, 1000000, "", 0, "Steps that may start at once after an idle time. 0: one second's worth, at least 1")
NAMED(handler, timeout_ms, INT, "300000", 10, 86400000, "ms", 0, "How long a step may take before the attempt fails")
NAMED(handler, retry_ms, INT, "1000", 10, 86400000, "ms", 0,
      "First back-off after a failed attempt; doubles with every failure")
NAMED(handler, retry_max_ms, INT, "60000", 10, 86400000, "ms", 0, "Longest back-off")
NAMED(handler, signals, CHOICE, "next_decision", 0, 0, "next_decision|until_waited", 0,
      "When a signal is consumed. until_waited (recommended, and the default for kinds other than exec): by the step after a wait_signal for its name. next_decision: by the first step that sees it")
NAMED(handler, mask, TEXT, "", 0, 0, "", 0,
      "JSON pointers into checkpoints, outputs and failures of its runs, separated by commas: not shown to people")

NAMED(source, topic, TEXT, "", 0, 0, "", REQUIRED, "Full name of an existing topic whose events become tasks; see [SOURCES.md](SOURCES.md)")
NAMED(source, handler, TEXT, "", 0, 0, "", REQUIRED, "The handler that receives each event as its input")
NAMED(source, task_id, TEXT, "position", 0, 0, "", 0, "Where to find the task ID: a JSON pointer, key, key:/POINTER, header:NAME or position")
NAMED(source, task_id_prefix, TEXT, "", 0, 0, "", 0, "Text to put before each task ID")
NAMED(source, dedup_key, TEXT, "", 0, 0, "", 0, "Where to find the deduplication key, written like task_id. Empty: each task ID runs once")
NAMED(source, filter, TEXT, "", 0, 0, "", 0, "Where to find the value that must equal filter_value, written like task_id. Empty: every event is selected")
NAMED(source, filter_value, TEXT, "", 0, 0, "", 0, "The value that selects an event, compared as text")
NAMED(source, start_time, TEXT, "", 0, 0, "", 0, "Skip events with a Kafka timestamp before this time, such as 2026-12-01T09:30:00Z. Empty: start at the oldest event")
NAMED(source, tenant, TEXT, "default", 0, 0, "", 0, "The tenant of the tasks")
NAMED(source, max_attempts, INT, "3", 1, 1000, "", 0, "Attempts before a run fails")

NAMED(key, env, TEXT, "", 0, 0, "", 0, "Environment variable that holds the key: 32 bytes in base64 or hexadecimal")
NAMED(key, file, TEXT, "", 0, 0, "", 0, "File that holds the key: 32 bytes in base64 or hexadecimal")
