// The Kafka record of a context.

package wire

import "encoding/json"

// Record describes the source's record that started a run.
type Record struct {
	Topic       string            `json:"topic"`
	Partition   int               `json:"partition"`
	Offset      int64             `json:"offset"`
	TimestampMS int64             `json:"timestamp_ms"`
	Key         json.RawMessage   `json:"key,omitempty"`
	KeyBytes    []byte            `json:"key_base64,omitzero"`
	Headers     []RecordHeader    `json:"headers,omitempty"`
	Type        string            `json:"type,omitempty"`
	CloudEvent  map[string]string `json:"cloud_event,omitempty"`
	Tombstone   bool              `json:"tombstone,omitempty"`
}

// RecordHeader has either Text or Bytes, or neither if its value is null.
type RecordHeader struct {
	Name  string  `json:"name"`
	Text  *string `json:"value,omitempty"`
	Bytes []byte  `json:"base64,omitzero"`
}
