// The Kafka record that a test gives its task.

package holdfasttest

import (
	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
	"holdfast.local/holdfast/internal/wire"
)

// SignalWithRecord sends a signal with its Kafka record, as a source would.
func (t *task) SignalWithRecord(name string, payload any, record *holdfast.KafkaRecord) {
	signal := t.runner.signal(must(name, names.Identifier("signal name", name)), payload)
	signal.Record = wireRecord(record)
	t.send(signal)
}

func wireRecord(r *holdfast.KafkaRecord) *wire.Record {
	if r == nil {
		return nil
	}
	w := &wire.Record{
		Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, TimestampMS: max(r.Timestamp.UnixMilli(), -1),
		Key: jsonvalue.Write(r.Key), KeyBytes: r.KeyBytes, Type: r.Type, CloudEvent: r.CloudEvent, Tombstone: r.Tombstone,
	}
	for _, header := range r.Headers {
		w.Headers = append(w.Headers, wire.RecordHeader{Name: header.Name, Bytes: header.Value})
	}
	return w
}
