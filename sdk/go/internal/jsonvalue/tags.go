// Reads the tagged values of the Python and TypeScript SDKs as plain JSON.

package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

const tagKey = "$holdfast"

func withoutTags(text json.RawMessage) json.RawMessage {
	// Parsing would hide half a surrogate pair, which Decode must refuse.
	if !bytes.Contains(text, []byte(`"`+tagKey+`"`)) || !json.Valid(text) || scan(text).loneSurrogate {
		return text
	}
	return Write(untag(Parse(text)))
}

func untag(node any) any {
	switch node := node.(type) {
	case []any:
		for i, item := range node {
			node[i] = untag(item)
		}
	case map[string]any:
		for key, item := range node {
			node[key] = untag(item)
		}
		if tag, ok := node[tagKey].(string); ok && len(node) == 2 {
			if plain := plainForm(tag, node["value"]); plain != nil {
				return plain
			}
		}
	}
	return node
}

// plainForm returns nil for an unknown tag or a malformed value.
func plainForm(tag string, value any) any {
	text, _ := value.(string)
	switch tag {
	case "$decimal", "$uuid", "$date", "$time", "$timedelta", "$bytes", "$bytearray", "$tuple", "$set", "$frozenset":
		return value
	case "$datetime":
		if stamp, _, _ := strings.Cut(text, "["); stamp != "" {
			return stamp
		}
	case "$bigint", "$float":
		if number, ok := Parse([]byte(text)).(json.Number); ok && string(number) == text {
			return number
		}
	case "$dict":
		pairs, _ := value.([]any)
		object := map[string]any{}
		for _, item := range pairs {
			if pair, _ := item.([]any); len(pair) == 2 {
				object[fmt.Sprint(pair[0])] = pair[1]
			}
		}
		if pairs != nil && len(object) == len(pairs) {
			return object
		}
	}
	return nil
}
