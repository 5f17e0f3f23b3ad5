// The setting for protobuf messages.

package holdfast

import "holdfast.local/holdfast/internal/jsonvalue"

// PreserveUnknownFields makes this process store the fields of a protobuf message that its generated code does not know.
// They are in the JSON key "$holdfast_unknown", which other readers see too. Without it they are dropped with a warning.
// Call it before any task runs or is submitted.
func PreserveUnknownFields() { jsonvalue.KeepUnknown.Store(true) }
