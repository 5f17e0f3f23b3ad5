/* Recognizes framings that cannot be decoded, so that a dead letter can name them. */
#include "schemas/messages/envelope_int.h"

enum { GLUE_HEADER_BYTES = 18, GLUE_VERSION = 3, GLUE_PLAIN = 0, GLUE_ZLIB = 5 };

bool framing_is_apicurio(const struct raw_record *record)
{
    return !span_is_null(record_header(record, "apicurio.value.globalId")) ||
           !span_is_null(record_header(record, "apicurio.value.contentId"));
}

const char *framing_unsupported(const struct raw_record *record)
{
    struct span v = record->value;
    if (framing_is_apicurio(record) && !span_starts_with(v, SPAN_LIT("{\"")))
        return "Apicurio's schema ID in a header is not supported; configure its serializer for "
               "Confluent's format, or use a source with format = bytes";
    if (v.n > GLUE_HEADER_BYTES && v.p[0] == GLUE_VERSION &&
        (v.p[1] == GLUE_PLAIN || v.p[1] == GLUE_ZLIB))
        return "AWS Glue Schema Registry framing is not supported; use a source with format = "
               "bytes";
    if (span_starts_with(v, SPAN_LIT("Obj\x01")))
        return "an Avro container file is not supported; use a source with format = bytes";
    if (span_starts_with(v, SPAN_LIT("\xc3\x01")))
        return "Avro's single-object encoding is not supported; use a source with format = bytes";
    return NULL;
}
