#ifndef HOLDFAST_SCHEMAS_CODEC_CANON_H
#define HOLDFAST_SCHEMAS_CODEC_CANON_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "schemas/codec/json.h"

/*
 * Canonical JSON (RFC 8785) and digests over it. One content, one sequence of bytes: whatever the
 * order of members, the spelling of numbers and texts, and whether it came as JSON or as
 * MessagePack. Threads: any. Memory: the caller's arena.
 */

/* The text to store and send; ends in NUL. Unlike RFC 8785, it keeps every digit of a number and
 * its integer or float type. The value holds no raw part (parsed values never do). */
struct span canon_write(const struct json_value *v, struct arena *arena);
/* A result of canon_write with one spelling per numeric value (1.0 becomes 1), for digests and
 * comparisons. This is RFC 8785 whenever that loses no digit. May return its argument. */
struct span canon_by_value(struct span canonical, struct arena *arena);
/* The same rounded to doubles, as release 0.1.0 did. The null span: rounding changes nothing. */
struct span canon_rounded(struct span canonical, struct arena *arena);

#define CANON_DIGEST_LENGTH 71 /* "sha256:" and 64 lower-case hexadecimal digits */
struct digest {
    char text[CANON_DIGEST_LENGTH + 1];
};

/* SHA-256 of bytes as they stand: of a canonical text, or of something that could not be decoded.
 */
struct digest digest_bytes(struct span bytes);
struct digest digest_json(const struct json_value *v,
                          struct arena *arena); /* of the canonical text */
/* The digest of a request, given its canon_write text; in the arena, ends in NUL. */
struct span digest_canonical(struct span canonical, struct arena *arena);
/* digest_bytes as a span in the arena, ends in NUL. */
struct span digest_span(struct span bytes, struct arena *arena);
bool digest_is(struct span text); /* has the form of a digest */

#define CANON_NUMBER_SIZE 32
/* ECMAScript's Number::toString of a finite number; returns the length. */
size_t canon_number(double v, char ret[CANON_NUMBER_SIZE]);

#endif
