// Package jsonvalue converts between Go values and JSON, and reports the changes that encoding/json makes in silence.
package jsonvalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
)

// MaxBytes limits the JSON of one value.
const MaxBytes = 16 << 20

// Omitted reports the success of a tool without its result.
const Omitted = `{"$result_too_large":true}`

// Marshal is json.Marshal without the escaping of HTML.
func Marshal(value any) (json.RawMessage, error) {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n")), err
}

// Must marshals one of the SDK's own values.
func Must(value any) json.RawMessage {
	text, err := Marshal(value)
	if err != nil {
		panic(err)
	}
	return text
}

// Encode returns JSON that PostgreSQL can store and that decodes to an equal T. The error names what and the field.
func Encode[T any](what string, value T) (json.RawMessage, error) {
	text, err := encode(what, &value, false, MaxBytes)
	if err != nil {
		return nil, err
	}
	return text, nil
}

// EncodeRequest is Encode for a record or API request, which can hold an input and a payload.
func EncodeRequest[T any](what string, value T) (json.RawMessage, error) {
	return encode(what, &value, false, 3*MaxBytes)
}

// EncodeObject is Encode for a value that must be a JSON object. nil becomes an empty one.
func EncodeObject[T any](what string, value T) (json.RawMessage, error) {
	text, err := Encode(what, value)
	switch {
	case err != nil:
		return nil, err
	case string(text) == "null":
		return json.RawMessage("{}"), nil
	case text[0] != '{':
		return nil, fmt.Errorf("%s must be a struct or map, not %T", what, value)
	}
	return text, nil
}

// EncodeEvent is EncodeObject for the body of an event, which Kafka carries.
func EncodeEvent(what string, value any) (json.RawMessage, error) {
	const limit = 800_000
	text, err := EncodeObject(what, value)
	if len(text) > limit {
		return nil, &SizeError{what, limit}
	}
	return text, err
}

// EncodeResult is Encode for the result of a step or tool, which may contain U+0000.
// If the value has a JSON form but would arrive changed, it returns both that form and an error.
func EncodeResult[T any](what string, value T) (json.RawMessage, error) {
	return encode(what, &value, true, MaxBytes)
}

func encode[T any](what string, value *T, anyText bool, limit int) (json.RawMessage, error) {
	refuse := func(err error) error { return fmt.Errorf("%s cannot be stored as JSON: %w", what, err) }
	check, original := comparison{anyText}, reflect.ValueOf(value).Elem()
	text, err := marshalValue(value)
	if err != nil {
		if problem := check.same(original, reflect.Value{}, 0); problem != nil { // it names the field
			err = problem
		}
		return nil, refuse(err)
	}
	if len(text) > limit {
		return nil, &SizeError{what, limit}
	}
	var decoded T
	var changed error
	if err := unmarshalValue(text, &decoded); err != nil {
		changed = refuse(fmt.Errorf("it cannot be decoded again: %w", err))
	} else if problem := check.same(original, reflect.ValueOf(&decoded).Elem(), 0); problem != nil {
		changed = refuse(problem)
	}
	if err := scan(text).storable(anyText); err != nil {
		if changed == nil {
			changed = refuse(err)
		}
		return nil, changed
	}
	return text, changed
}

// SizeError names a value and the limit that it exceeds, in bytes.
type SizeError struct {
	What  string
	Limit int
}

func (e *SizeError) Error() string {
	return fmt.Sprintf("%s exceeds %d bytes; store it elsewhere and pass a reference", e.What, e.Limit)
}

func (f findings) storable(anyText bool) error {
	switch {
	case f.depth > maxDepth:
		return fmt.Errorf("it is nested more than %d deep", maxDepth)
	case f.invalidUTF8:
		return errors.New("it contains invalid UTF-8")
	case !anyText && (f.reserved || f.loneSurrogate):
		return errors.New("it contains U+0000, U+FDD0 or half a surrogate pair; remove or encode it")
	}
	return nil
}
