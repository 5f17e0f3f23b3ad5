// The single-valued fields of a commit. The structs, the digest and the binding are made from them.
//
// FIELD(type, member, parameter of commit_step() without p_); commit_step.sql says what each means.
// PAYLOAD(member, parameter) is JSON of the user's. It is encrypted under the member's name, which
// is therefore part of the stored format. The including file defines FIELD, and may define PAYLOAD.
// clang-format off
#ifndef PAYLOAD
#define PAYLOAD(member, parameter) FIELD(struct json_span, member, parameter)
#endif

PAYLOAD(checkpoint, "checkpoints")
PAYLOAD(journal, "journals")
PAYLOAD(output, "outputs")
FIELD(struct span, finish, "finish")
FIELD(struct span, wait_mode, "wait_mode")
FIELD(struct span, wait_signal, "wait_signal")
FIELD(struct span, listen, "listen")
FIELD(struct span, withdraw, "withdraw")
FIELD(struct span, cancel, "cancel")
FIELD(struct json_span, open_waits, "open_waits")
FIELD(struct json_span, mailbox, "mailbox")
FIELD(struct json_span, notes, "notes")
FIELD(struct db_time, wait_until, "wait_until")
FIELD(struct db_int, wait_ms, "wait_ms")
FIELD(struct db_int, retry_ms, "retry_ms")
FIELD(bool, release, "release")
FIELD(bool, stay, "stay")
FIELD(bool, large, "large")

#undef FIELD
#undef PAYLOAD
