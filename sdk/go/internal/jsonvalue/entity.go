// The states and keys of entities.

package jsonvalue

import (
	"encoding/json"
	"errors"
	"fmt"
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
