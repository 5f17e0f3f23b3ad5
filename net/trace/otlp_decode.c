// Reads the collector's ExportTraceServiceResponse.
#include "net/trace/otlp_int.h"

enum { WIRE_VARINT, WIRE_FIXED64, WIRE_BYTES, WIRE_FIXED32 = 5 };
enum { RESPONSE_PARTIAL_SUCCESS = 1, PARTIAL_REJECTED_SPANS = 1 };

struct field {
    uint64_t tag, integer;
    struct span bytes;
};

static bool take_varint(struct span *in, uint64_t *ret)
{
    *ret = 0;
    for (unsigned shift = 0; shift < 64 && in->n > 0; shift += 7) {
        unsigned char byte = (unsigned char)*in->p;
        *in = (struct span){in->p + 1, in->n - 1};
        *ret |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80)
            return true;
    }
    return false;
}

// False at the end of the message, or if it is malformed.
static bool take_field(struct span *in, struct field *ret)
{
    if (!take_varint(in, &ret->tag))
        return false;
    uint64_t wire = ret->tag & 7;
    if (wire == WIRE_VARINT)
        return take_varint(in, &ret->integer);
    uint64_t n = wire == WIRE_FIXED64 ? 8 : 4;
    bool known =
        wire == WIRE_FIXED64 || wire == WIRE_FIXED32 || (wire == WIRE_BYTES && take_varint(in, &n));
    if (!known || n > in->n)
        return false;
    ret->bytes = (struct span){in->p, n};
    *in = (struct span){in->p + n, in->n - n};
    return true;
}

size_t otlp_rejected_spans(struct span response)
{
    uint64_t rejected = 0;
    for (struct field outer = {0}; take_field(&response, &outer);) {
        if (outer.tag != (RESPONSE_PARTIAL_SUCCESS << 3 | WIRE_BYTES))
            continue;
        for (struct field inner = {0}; take_field(&outer.bytes, &inner);)
            if (inner.tag == (PARTIAL_REJECTED_SPANS << 3 | WIRE_VARINT))
                rejected = inner.integer;
    }
    return rejected > INT64_MAX ? 0 : (size_t)rejected;
}
