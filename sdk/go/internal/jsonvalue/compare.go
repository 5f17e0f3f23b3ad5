package jsonvalue

import (
	"cmp"
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"
)

// problem says why the value at path cannot be stored.
type problem struct{ path, text string }

func (p *problem) Error() string {
	path := cmp.Or(strings.TrimPrefix(p.path, "."), "the value")
	if len(path) > 100 {
		path = fmt.Sprintf("%.40s...", path)
	}
	return path + " " + p.text
}

func (p *problem) under(format string, part any) *problem {
	p.path = fmt.Sprintf(format, part) + p.path
	return p
}

func changedIf(changed bool) *problem {
	if changed {
		return &problem{text: "would arrive changed"}
	}
	return nil
}

var timeType = reflect.TypeFor[time.Time]()

// marshals reports whether a method gives t its JSON. json.Number has one, but is known well enough to be checked.
func marshals(t reflect.Type) bool {
	return indirect(t) != reflect.TypeFor[json.Number]() && (implements[json.Marshaler](t) || implements[jsonv2.MarshalerTo](t) ||
		implements[encoding.TextMarshaler](t) || implements[encoding.TextAppender](t))
}

// Unmarshals reports whether a method of *t reads JSON of any kind.
func Unmarshals(t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return t != reflect.TypeFor[json.Number]() && (implements[json.Unmarshaler](pointer) || implements[jsonv2.UnmarshalerFrom](pointer))
}

func implements[I any](t reflect.Type) bool { return t.Implements(reflect.TypeFor[I]()) }

type comparison struct{ anyText bool }

// same compares a value with its decoded copy. Below an interface there is no typed copy, and b is the zero Value.
func (c comparison) same(a, b reflect.Value, depth int) *problem {
	if depth > 4*maxDepth { // pointers and interfaces count too
		return &problem{text: "is cyclic or nested too deeply"}
	}
	t := a.Type()
	switch {
	case t == timeType && a.CanInterface():
		if _, offset := a.Interface().(time.Time).Zone(); offset%60 != 0 {
			return &problem{text: "has a zone offset with seconds; convert it to UTC"}
		}
		return nil
	case t.Kind() == reflect.Interface || t.Kind() == reflect.Pointer:
		return c.sameTarget(a, b, depth+1)
	case marshals(t) || a.CanAddr() && marshals(reflect.PointerTo(t)):
		return c.sameCustom(a, b, depth+1)
	}
	switch t.Kind() {
	case reflect.Struct:
		_, protobuf := reflect.PointerTo(t).MethodByName("ProtoReflect") // its unexported fields are caches
		return c.sameFields(a, b, protobuf, depth+1)
	case reflect.Slice, reflect.Array:
		return c.sameItems(a, b, depth+1)
	case reflect.Map:
		return c.sameMap(a, b, depth+1)
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		if !a.IsZero() {
			return &problem{text: fmt.Sprintf("has the type %s, which JSON lacks", t)}
		}
		return nil
	case reflect.String:
		if p := c.text(a.String()); p != nil {
			return p
		}
	case reflect.Float32, reflect.Float64:
		if math.IsNaN(a.Float()) || math.IsInf(a.Float(), 0) {
			return &problem{text: fmt.Sprintf("is %v, which JSON lacks", a.Float())}
		}
	}
	return changedIf(b.IsValid() && !a.Equal(b))
}

func (c comparison) text(s string) *problem {
	switch {
	case !utf8.ValidString(s):
		return &problem{text: "is not valid UTF-8; use []byte"}
	case !c.anyText && (strings.Contains(s, "\x00") || strings.HasPrefix(s, escapeMark)):
		return &problem{text: "contains U+0000 or starts with U+FDD0; remove or encode it"}
	}
	return nil
}

func (c comparison) sameTarget(a, b reflect.Value, depth int) *problem {
	if a.IsNil() {
		return nil
	}
	if b.IsValid() && b.IsNil() && !a.Elem().IsZero() && a.Kind() == reflect.Pointer {
		return changedIf(true)
	}
	if a.Kind() == reflect.Pointer && b.IsValid() {
		return c.same(a.Elem(), b.Elem(), depth)
	}
	target, decoded := a.Elem(), reflect.Value{}
	if target.Kind() == reflect.Struct && a.CanInterface() && depth < maxDepth && !holds(target.Type()).message { // only a copy shows hidden fields
		into := reflect.New(target.Type())
		if text, err := Marshal(a.Interface()); err == nil && unmarshal(text, into.Interface()) == nil {
			decoded = into.Elem()
		}
	}
	return c.same(target, decoded, depth)
}

// sameCustom trusts a type's own encoding, except for exported fields: an embedded time.Time hides its neighbours.
func (c comparison) sameCustom(a, b reflect.Value, depth int) *problem {
	if a.Kind() != reflect.Struct || !b.IsValid() || !a.CanInterface() {
		return nil
	}
	if equal := a.MethodByName("Equal"); equal.IsValid() {
		want := reflect.FuncOf([]reflect.Type{a.Type()}, []reflect.Type{reflect.TypeFor[bool]()}, false)
		if equal.Type() == want {
			return changedIf(!equal.Call([]reflect.Value{b})[0].Bool())
		}
	}
	return c.sameFields(a, b, true, depth)
}

func (c comparison) sameFields(a, b reflect.Value, exportedOnly bool, depth int) *problem {
	for i := range a.NumField() {
		field, decoded := a.Type().Field(i), reflect.Value{}
		if b.IsValid() {
			decoded = b.Field(i)
		}
		var p *problem
		switch {
		case field.Tag.Get("json") == "-":
		case field.Name == "XXX_raceDetectHookData": // an opaque message fills it only under the race detector
		case field.IsExported() || field.Anonymous && indirect(field.Type).Kind() == reflect.Struct:
			p = c.same(a.Field(i), decoded, depth)
		case strings.HasPrefix(field.Name, "xxx_hidden_") && b.IsValid() && b.IsZero(): // an embedded opaque message
			p = changedIf(!a.Field(i).IsZero())
		case field.Name == "unknownFields" && KeepUnknown.Load() && b.IsValid() && decoded.Kind() == reflect.Slice: // an embedded message
			p = changedIf(a.Field(i).Len() > 0 && decoded.Len() == 0)
		case !exportedOnly && !a.Field(i).IsZero():
			p = &problem{text: fmt.Sprintf(
				"is an unexported field of %s; export it, tag it `json:\"-\"`, or store another type such as a string", a.Type())}
		}
		if p != nil {
			return p.under(".%s", field.Name)
		}
	}
	return nil
}

func (c comparison) sameItems(a, b reflect.Value, depth int) *problem {
	if b.IsValid() && a.Len() != b.Len() {
		return changedIf(true)
	}
	if a.Type().Elem().Kind() == reflect.Uint8 {
		return nil
	}
	for i := range a.Len() {
		var decoded reflect.Value
		if b.IsValid() {
			decoded = b.Index(i)
		}
		if p := c.same(a.Index(i), decoded, depth); p != nil {
			return p.under("[%d]", i)
		}
	}
	return nil
}

func (c comparison) sameMap(a, b reflect.Value, depth int) *problem {
	for key, item := range a.Seq2() {
		var decoded reflect.Value
		if b.IsValid() {
			decoded = b.MapIndex(key)
		}
		if p := c.same(key, reflect.Value{}, depth); p != nil {
			return &problem{text: "has a key that " + p.text}
		}
		if p := c.same(item, decoded, depth); p != nil {
			return p.under("[%v]", key)
		}
	}
	return changedIf(b.IsValid() && a.Len() != b.Len())
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}
