// Keeps what JSON can hold of a tool's result that has no JSON form as a whole.

package jsonvalue

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// Salvage writes null for functions, channels and back references, and a string for NaN and the infinities, which
// therefore never arrive as another number. It returns Omitted if even that cannot be stored.
func Salvage(value any) json.RawMessage {
	s := salvager{outer: map[reference]bool{}, budget: MaxBytes}
	text, err := Marshal(s.convert(reflect.ValueOf(value), 0))
	if err != nil || s.budget < 0 || len(text) > MaxBytes || scan(text).storable(true) != nil {
		return json.RawMessage(Omitted)
	}
	return text
}

type reference struct {
	kind    reflect.Type
	address uintptr
}

type salvager struct {
	outer  map[reference]bool
	budget int // of bytes, of which it counts a lower bound; negative after giving up
}

func (s *salvager) convert(v reflect.Value, depth int) any {
	if s.budget--; depth > maxDepth {
		s.budget = -1
	}
	if !v.IsValid() || s.budget < 0 || nullable(v.Type()) && v.IsNil() {
		return nil
	}
	t, kind := v.Type(), v.Kind()
	if kind == reflect.Pointer || kind == reflect.Map {
		self := reference{t, v.Pointer()}
		if s.outer[self] {
			return nil
		}
		s.outer[self] = true
		defer delete(s.outer, self)
	}
	switch {
	case kind == reflect.Pointer || kind == reflect.Interface:
		s.budget++ // it adds no text
		return s.convert(v.Elem(), depth)
	case marshals(reflect.PointerTo(t)) || kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
	case t.PkgPath() == "net/http" && t.Name() == "Request": // its headers hold credentials
		return nil
	case isMessage(t):
		if whole := leaf(v); whole != nil {
			return whole
		}
		fallthrough
	case kind == reflect.Struct || kind == reflect.Map:
		object := map[string]any{}
		for name, member := range members(v) {
			s.budget -= len(name) + len(`"":,`)
			object[name] = s.convert(member, depth+1)
		}
		return object
	case kind == reflect.Slice || kind == reflect.Array:
		items := make([]any, v.Len())
		for i := range items {
			items[i] = s.convert(v.Index(i), depth+1)
		}
		return items
	}
	return leaf(v)
}

func leaf(v reflect.Value) any {
	pointer := reflect.New(v.Type())
	pointer.Elem().Set(v)
	if text, err := marshalValue(pointer.Interface()); err == nil {
		return text
	}
	if v.CanFloat() || v.CanComplex() {
		return fmt.Sprint(v)
	}
	return nil
}
