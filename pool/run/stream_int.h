// Numbers the chunks of an SDK run's steps, and tells the stream when an attempt is over.
//
// The checkpoint's "$streamed" counts the finished steps that wrote chunks. From it, readers detect
// lost chunks and a new epoch finds the steps to reset. "$unfinished" is an epoch that ended with
// chunks outside this count. Threads: the one that has the session, which for chunks includes the
// time of a save.
#ifndef HOLDFAST_POOL_RUN_STREAM_INT_H
#define HOLDFAST_POOL_RUN_STREAM_INT_H

#include "pool/run/session_int.h"

// An invocation begins.
void run_stream_begin(struct session *s);
// Takes the body of a `chunk` message. Returns a static description of what is wrong, or NULL.
const char *run_stream_chunk(struct session *s, struct span message);
// The decision is about to be committed. Its checkpoint may be replaced, in s->step.
void run_stream_prepare(struct session *s, struct decision *d);
// The commit has been answered. Thread: commit.
void run_stream_committed(const struct session *s, const struct decision *d);
// The session is about to be freed.
void run_stream_end(const struct session *s);

void run_stream_free(struct run_stream *stream); // NULL is accepted

#endif
