package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strings"
	"sync"
)

func unmarshal(text []byte, into any) error {
	if len(text) == 0 {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err := decoder.Decode(into)
	if mismatch := (*json.UnmarshalTypeError)(nil); errors.As(err, &mismatch) {
		kind, number, _ := strings.Cut(mismatch.Value, " ") // the value may be private
		fraction := json.Valid([]byte(number)) && strings.ContainsAny(number, ".eE")
		if integer := reflect.Zero(mismatch.Type); fraction && (integer.CanInt() || integer.CanUint()) {
			kind += " has a decimal point or exponent, so it"
		}
		return fmt.Errorf("%s: the JSON %s does not fit %s", cmp.Or(mismatch.Field, "value"), kind, mismatch.Type)
	}
	return err
}

// Decode converts JSON to a T. A number in an interface is a json.Number. It refuses to round an integer,
// to shorten an array, to replace half a surrogate pair or to read NaN or an infinity.
func Decode[T any](text json.RawMessage) (T, error) {
	var value, zero T
	if raw, ok := any(&value).(*json.RawMessage); ok {
		*raw = bytes.Clone(text)
		return value, nil
	}
	text = withoutTags(text)
	if err := unmarshalValue(text, &value); err != nil {
		return zero, err
	}
	found := scan(text)
	if found.loneSurrogate && reflect.TypeFor[T]().Size() > 0 {
		return zero, errors.New("a string contains half a surrogate pair; decode it as json.RawMessage")
	}
	risks := risksOf(reflect.TypeFor[T]())
	if risks.quotedFloat {
		if _, err := Marshal(&value); err != nil {
			if p := (comparison{anyText: true}).same(reflect.ValueOf(&value).Elem(), reflect.Value{}, 0); p != nil {
				return zero, p
			}
		}
	}
	if found.longInteger || risks.array {
		if again, err := Marshal(&value); err == nil {
			if p := lost(Parse(text), Parse(again)); p != nil {
				return zero, p
			}
		}
	}
	return value, nil
}

// Accept is Decode for a value from outside: an input, signal payload or tool request.
// It also refuses null for a type that cannot hold it, and calls the value's Validate method.
func Accept[T any](text json.RawMessage) (T, error) {
	var zero T
	value, err := Decode[T](text)
	if err != nil {
		return zero, err
	}
	if t := reflect.TypeFor[T](); string(text) == "null" {
		if !Unmarshals(t) && !nullable(t) && t.Size() > 0 {
			return zero, fmt.Errorf("value: the JSON null does not fit %s", t)
		}
		return value, nil
	}
	for _, candidate := range []any{&value, value} {
		if checked, ok := candidate.(interface{ Validate() error }); ok {
			if err := checked.Validate(); err != nil {
				return zero, err
			}
			break
		}
	}
	return value, nil
}

// UnknownField returns the quoted name of a field of text that T would ignore, or "".
func UnknownField[T any](text json.RawMessage) string {
	text, inMessage, _ := splitMessages[T](withoutTags(text))
	if inMessage != "" {
		return fmt.Sprintf("%q", inMessage)
	}
	if err := decodeStrictly(text, new(T)); err != nil {
		if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
			return name
		}
	}
	return ""
}

// decodeStrictly fails for an unknown field, but still decodes the others.
func decodeStrictly(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return decoder.Decode(into)
}

// Decodable returns an error if a part of t can hold values that cannot be decoded into it again.
func Decodable(t reflect.Type) error {
	if p := undecodable(t, map[reflect.Type]bool{}); p != nil {
		return p
	}
	return nil
}

func undecodable(t reflect.Type, seen map[reflect.Type]bool) *problem {
	if seen[t] || isMessage(t) || Unmarshals(t) || implements[encoding.TextUnmarshaler](reflect.PointerTo(t)) {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return undecodable(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if field.Tag.Get("json") != "-" && (field.IsExported() || field.Anonymous && indirect(field.Type).Kind() == reflect.Struct) {
				if p := undecodable(field.Type, seen); p != nil {
					return p.under(".%s", field.Name)
				}
			}
		}
	case reflect.Interface, reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128:
		if t.Kind() != reflect.Interface || t.NumMethod() > 0 {
			return &problem{text: fmt.Sprintf("has the type %s, which JSON cannot restore; use a concrete type", t)}
		}
	}
	return nil
}

func nullable(t reflect.Type) bool {
	kind := t.Kind()
	return kind == reflect.Pointer || kind == reflect.Interface || kind == reflect.Map || kind == reflect.Slice
}

// lost compares what was sent with what the decoded value holds.
func lost(sent, kept any) *problem {
	switch sent := sent.(type) {
	case json.Number:
		if kept, ok := kept.(json.Number); ok && kept != sent && !strings.ContainsAny(string(sent), ".eE") {
			a, _ := new(big.Rat).SetString(string(sent))
			if b, ok := new(big.Rat).SetString(string(kept)); ok && a != nil && a.Cmp(b) != 0 {
				return &problem{text: "would be rounded; use an integer type or json.Number"}
			}
		}
	case []any:
		if kept, ok := kept.([]any); ok {
			if len(kept) != len(sent) {
				return &problem{text: fmt.Sprintf("has %d items instead of %d", len(sent), len(kept))}
			}
			for i := range sent {
				if p := lost(sent[i], kept[i]); p != nil {
					return p.under("[%d]", i)
				}
			}
		}
	case map[string]any:
		if kept, ok := kept.(map[string]any); ok {
			for _, key := range sortedKeys(kept) {
				if p := lost(sent[memberKey(sent, key)], kept[key]); p != nil {
					return p.under(".%s", key)
				}
			}
		}
	}
	return nil
}

// memberKey matches keys as encoding/json does: exactly, or else without regard to case.
func memberKey(object map[string]any, key string) string {
	if _, ok := object[key]; ok {
		return key
	}
	for other := range object {
		if strings.EqualFold(other, key) {
			return other
		}
	}
	return key
}

// risks are the parts of a type into which encoding/json reads too much or too little without an error.
type risks struct {
	array       bool // of fixed length, which drops items
	quotedFloat bool // a map key or a field with the option string, which accepts "NaN" and "Inf"
}

var knownRisks sync.Map

func risksOf(t reflect.Type) (found risks) {
	if known, ok := knownRisks.Load(t); ok {
		return known.(risks)
	}
	found.search(t, map[reflect.Type]bool{})
	knownRisks.Store(t, found)
	return found
}

func (r *risks) search(t reflect.Type, seen map[reflect.Type]bool) {
	if seen[t] || marshals(reflect.PointerTo(t)) {
		return
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		r.array = r.array || t.Kind() == reflect.Array
		r.quotedFloat = r.quotedFloat || t.Kind() == reflect.Map && reflect.Zero(t.Key()).CanFloat()
		r.search(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			quoted := strings.Contains(field.Tag.Get("json"), ",string")
			r.quotedFloat = r.quotedFloat || quoted && reflect.Zero(indirect(field.Type)).CanFloat()
			r.search(field.Type, seen)
		}
	}
}
