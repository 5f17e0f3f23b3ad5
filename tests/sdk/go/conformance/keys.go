package main

import (
	"bytes"
	"encoding/json"
)

func rawJSON(value any) json.RawMessage { return must(json.Marshal(value)) }

// keys returns those of a flat object, in order.
func keys(object json.RawMessage) (found []any) {
	decoder := json.NewDecoder(bytes.NewReader(object))
	for must(decoder.Token()); decoder.More(); must(decoder.Token()) {
		found = append(found, must(decoder.Token()))
	}
	return found
}
