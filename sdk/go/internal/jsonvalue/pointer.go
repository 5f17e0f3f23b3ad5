// Compares the JSON pointers of a tool's limits with its types.

package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"strings"
)

// Reaches reports whether the JSON of a t can have something at the pointer, and whether that is a number which is
// left out if it is zero. It reports true for a type whose JSON it cannot know.
func Reaches(t reflect.Type, pointer string) (found, omitsZero bool) {
	for _, name := range pathOf(pointer) {
		t = pointee(t)
		if t.Kind() == reflect.Interface || isMessage(t) || marshals(reflect.PointerTo(t)) {
			return true, false
		}
		switch t.Kind() {
		case reflect.Map, reflect.Slice, reflect.Array:
			t, omitsZero = t.Elem(), false
		case reflect.Struct:
			field, options, ok := structField(t, name)
			if !ok {
				return false, false
			}
			zero := reflect.Zero(field)
			t, omitsZero = field, strings.Contains(options, "omit") && (zero.CanInt() || zero.CanUint() || zero.CanFloat())
		default:
			return false, false
		}
	}
	return true, omitsZero
}

func structField(t reflect.Type, name string) (field reflect.Type, options string, found bool) {
	for _, one := range reflect.VisibleFields(t) {
		tag, options, _ := strings.Cut(one.Tag.Get("json"), ",")
		if one.IsExported() && cmp.Or(tag, one.Name) == name {
			return one.Type, options, true
		}
	}
	return nil, "", false
}

// KeyType returns "number" or "uuid" if several JSON strings decode to one value at the pointer, or else "".
func KeyType(t reflect.Type, pointer string) string {
	options := ""
	for _, name := range pathOf(pointer) {
		if t = pointee(t); t.Kind() != reflect.Struct {
			return ""
		}
		var found bool
		if t, options, found = structField(t, name); !found {
			return ""
		}
	}
	zero := reflect.Zero(pointee(t))
	switch {
	case zero.Type().Name() == "UUID" && zero.Kind() != reflect.String:
		return "uuid"
	case strings.Contains(options, "string") && (zero.CanInt() || zero.CanUint() || zero.CanFloat()):
		return "number"
	}
	return ""
}

// WithZero adds a zero at the pointer to the JSON of a T, if that has been left out as by omitempty.
func WithZero[T any](text json.RawMessage, pointer string) json.RawMessage {
	path := pathOf(pointer)
	if len(path) == 0 {
		return text
	}
	// Only the decoder knows whether an absent field is zero: a 0 must change nothing, and a 1 something.
	keepsValue := func(candidate json.RawMessage) bool {
		value, err := Decode[T](candidate)
		again, _ := marshalValue(&value)
		return err == nil && bytes.Equal(Ordered(again), Ordered(text))
	}
	for _, probe := range [][2]any{{json.Number("0"), json.Number("1")}, {"0", "1"}} {
		zero := inserted(text, path, probe[0])
		if zero != nil && keepsValue(zero) && !keepsValue(inserted(text, path, probe[1])) {
			return zero
		}
	}
	return text
}

// inserted returns nil if the path has a value, or leads through anything but objects.
func inserted(text json.RawMessage, path []string, value any) json.RawMessage {
	root := Parse(text)
	object, _ := root.(map[string]any)
	for _, name := range path[:len(path)-1] {
		if _, has := object[name]; !has && object != nil {
			object[name] = map[string]any{}
		}
		object, _ = object[name].(map[string]any)
	}
	if _, has := object[path[len(path)-1]]; has || object == nil {
		return nil
	}
	object[path[len(path)-1]] = value
	return Write(root)
}

func pathOf(pointer string) []string {
	path := strings.Split(pointer, "/")[1:]
	for i, escaped := range path {
		path[i] = strings.NewReplacer("~1", "/", "~0", "~").Replace(escaped)
	}
	return path
}

func pointee(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}
