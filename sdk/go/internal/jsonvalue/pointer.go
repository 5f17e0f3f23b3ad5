// Finds out whether a JSON pointer can match the values of a type.

package jsonvalue

import (
	"cmp"
	"reflect"
	"strings"
)

// Reaches reports whether the JSON of a t can have something at the pointer, and whether that is a number which is
// left out if it is zero. It reports true for a type whose JSON it cannot know.
func Reaches(t reflect.Type, pointer string) (found, omitsZero bool) {
	for _, escaped := range strings.Split(pointer, "/")[1:] {
		name := strings.NewReplacer("~1", "/", "~0", "~").Replace(escaped)
		for t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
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
