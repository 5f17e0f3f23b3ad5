/* Bindings of the functions that store and read uploads (schemas/messages/upload.h). */
#ifndef HOLDFAST_FENCE_CALLS_UPLOADS_H
#define HOLDFAST_FENCE_CALLS_UPLOADS_H

#include "fence/fence.h"

struct upload_in {
    struct uuid id;
    struct span tenant, task;
    struct json_span content; /* to store; the caller encrypts it for upload_place() */
    bool keep;                /* to finish */
};
struct upload_row {
    enum outcome outcome;
    struct json_span content; /* as stored */
};
/* Each returns one row. */
extern const struct db_call call_upload_store, call_upload_read, call_upload_finish;

struct span upload_place(const struct upload_in *upload, struct arena *arena);

#endif
