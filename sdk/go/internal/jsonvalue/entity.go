// The states and keys of entities.

package jsonvalue

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// EncodeState is Encode for a state, which the entity's next event must be able to read.
func EncodeState[T any](state T) (json.RawMessage, error) {
	text, err := Encode("the state", state)
	if err != nil {
		return nil, err
	}
	if string(text) == "null" {
		return nil, errors.New("the state cannot be a nil pointer, map or slice")
	}
	_, err = Accept[T](text)
	return text, err
}

var omitted = []string{"null", "0", "false", `""`, "[]", "{}"} // by omitempty

// LostField returns the path of a stored value that kept lacks. Both come from Parse.
func LostField(stored, kept any) (string, bool) {
	items, _ := stored.([]any)
	keptItems, _ := kept.([]any)
	for i := range min(len(items), len(keptItems)) {
		if path, lost := LostField(items[i], keptItems[i]); lost {
			return fmt.Sprintf("%d.%s", i, path), true
		}
	}
	fields, _ := stored.(map[string]any)
	keptFields, isObject := kept.(map[string]any)
	for name, value := range fields {
		if other, found := keptFields[name]; isObject && !found && !slices.Contains(omitted, string(Must(value))) {
			return name, true
		} else if path, lost := LostField(value, other); lost {
			return name + "." + path, true
		}
	}
	return "", false
}

// KeyText returns a key as the pod would find it in an event.
func KeyText(key any) (string, error) {
	if text, err := Marshal(key); err == nil {
		switch value := Parse(text).(type) {
		case string, bool:
			return fmt.Sprint(value), nil
		case json.Number:
			if !strings.ContainsAny(value.String(), ".eE") {
				return value.String(), nil
			}
		}
	}
	return "", fmt.Errorf("an entity's key must be a string, integer or boolean, not %T", key)
}
