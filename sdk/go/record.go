// The Kafka record from which a source started a run or sent a signal.

package holdfast

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

// KafkaRecord is everything about a source's record except its value, which is the input or the signal's payload.
type KafkaRecord struct {
	Topic     string
	Partition int
	Offset    int64
	Timestamp time.Time // zero if the record has none
	// Key is the key's text, or the JSON of a decoded key that is not a string. It is "" if the key is absent or binary.
	Key      string
	KeyBytes []byte
	// Headers are in the producer's order. A name may repeat.
	Headers []RecordHeader
	// Type is the full name of the value's Avro type, or else its CloudEvent type.
	Type string
	// CloudEvent has the attributes of a CloudEvent, such as id and source.
	CloudEvent map[string]string
	Tombstone  bool
}

// RecordHeader is a header of a [KafkaRecord]. Value is nil for Kafka's null.
type RecordHeader struct {
	Name  string
	Value []byte
}

// Header returns the last header with this name, in any case, or "".
func (r *KafkaRecord) Header(name string) string {
	for _, header := range slices.Backward(r.Headers) {
		if strings.EqualFold(header.Name, name) {
			return string(header.Value)
		}
	}
	return ""
}

// Record returns a copy of the Kafka record whose value is the input, or nil unless a source started the run.
// It may be called from any goroutine.
func (c *Context) Record() *KafkaRecord { return kafkaRecord(c.run.kafkaRecord) }

func kafkaRecord(w *wire.Record) *KafkaRecord {
	const year10000MS = 253_402_300_800_000
	if w == nil {
		return nil
	}
	r := &KafkaRecord{
		Topic: w.Topic, Partition: w.Partition, Offset: w.Offset, KeyBytes: slices.Clone(w.KeyBytes),
		Type: w.Type, CloudEvent: maps.Clone(w.CloudEvent), Tombstone: w.Tombstone,
	}
	if w.TimestampMS >= 0 && w.TimestampMS < year10000MS {
		r.Timestamp = time.UnixMilli(w.TimestampMS).UTC()
	}
	if w.Key != nil && json.Unmarshal(w.Key, &r.Key) != nil {
		r.Key = string(jsonvalue.Ordered(w.Key))
	}
	for _, header := range w.Headers {
		value := slices.Clone(header.Bytes)
		if header.Text != nil {
			value = []byte(*header.Text)
		}
		r.Headers = append(r.Headers, RecordHeader{header.Name, value})
	}
	return r
}
