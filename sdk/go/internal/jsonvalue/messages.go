// Finds the protobuf messages inside a value, and converts them apart from the rest.

package jsonvalue

import (
	"cmp"
	"encoding/json"
	"iter"
	"reflect"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
)

// marshalValue is Marshal for the application's values.
func marshalValue(pointer any) (json.RawMessage, error) {
	text, err := Marshal(pointer)
	if err != nil {
		return nil, err
	}
	var tree any
	eachMessage(reflect.ValueOf(pointer), nil, func(message proto.Message, path []any) {
		if !survivesPlainJSON(message) {
			if tree == nil {
				tree = Parse(text)
			}
			replace(&tree, path, messageTree(message.ProtoReflect()))
		}
	})
	if tree == nil {
		return text, nil
	}
	return Marshal(tree)
}

// unmarshalValue is unmarshal for the application's values.
func unmarshalValue[T any](text []byte, into *T) error {
	rest, _, err := splitMessages[T](text)
	if err = cmp.Or(err, unmarshal(rest, into)); err != nil || !holds(reflect.TypeFor[T]()).message {
		return err
	}
	tree := Parse(text)
	eachMessage(reflect.ValueOf(into), nil, func(message proto.Message, path []any) {
		_ = new(messageReader).read(replace(&tree, path, nil), message.ProtoReflect()) // splitMessages has checked it
	})
	return nil
}

// splitMessages checks the messages that a T would hold, and returns the JSON with empty ones in their places.
func splitMessages[T any](text []byte) (rest []byte, unknownField string, err error) {
	if !holds(reflect.TypeFor[T]()).message || !json.Valid(text) {
		return text, "", nil
	}
	var outline T
	var reader messageReader
	_ = json.Unmarshal(text, &outline) // it allocates a message even if the JSON does not fit
	tree := Parse(text)
	eachMessage(reflect.ValueOf(&outline), nil, func(message proto.Message, path []any) {
		if p := reader.read(replace(&tree, path, map[string]any{}), message.ProtoReflect().New()); p != nil {
			for _, part := range slices.Backward(path) {
				p = p.under(".%v", part)
			}
			err = p
		}
	})
	return Write(tree), reader.unknownField, err
}

// replace stores node at a path of keys and indexes, if that exists, and returns what was there.
func replace(tree *any, path []any, node any) (old any) {
	if len(path) == 0 {
		old, *tree = *tree, node
		return old
	}
	switch parent := (*tree).(type) {
	case []any:
		if i, ok := path[0].(int); ok && i < len(parent) {
			return replace(&parent[i], path[1:], node)
		}
	case map[string]any:
		name, _ := path[0].(string)
		key := memberKey(parent, name)
		if child, ok := parent[key]; ok {
			old = replace(&child, path[1:], node)
			parent[key] = child
		}
	}
	return old
}

// eachMessage visits the outermost messages that encoding/json would treat as structs. visit must not keep the path.
func eachMessage(v reflect.Value, path []any, visit func(proto.Message, []any)) {
	if !v.IsValid() || !v.CanInterface() || holds(v.Type()) == (contents{}) || len(path) > maxDepth {
		return
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		eachMessage(v.Elem(), path, visit)
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			eachMessage(v.Index(i), append(path, i), visit)
		}
	default:
		if isMessage(v.Type()) && v.CanAddr() {
			visit(v.Addr().Interface().(proto.Message), path)
			return
		}
		for name, member := range members(v) {
			eachMessage(member, append(path, name), visit)
		}
	}
}

// members yields the entries of a map or the fields of a struct, by their names in JSON.
func members(v reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		if v.Kind() == reflect.Map {
			for key, item := range v.Seq2() {
				if !yield(keyName(key), item) {
					return
				}
			}
			return
		}
		var whole []int // the last field that was not flattened, whose own fields follow it
		for _, field := range reflect.VisibleFields(v.Type()) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			inside := whole != nil && len(field.Index) > len(whole) && slices.Equal(field.Index[:len(whole)], whole)
			if inside || field.Anonymous && name == "" && indirect(field.Type).Kind() == reflect.Struct {
				continue
			}
			whole = field.Index
			value, err := v.FieldByIndexErr(field.Index)
			if err == nil && value.CanInterface() && field.Tag.Get("json") != "-" && !yield(cmp.Or(name, field.Name), value) {
				return
			}
		}
	}
}

func keyName(key reflect.Value) (name string) {
	if key.Kind() == reflect.String {
		return key.String()
	}
	if text, _ := Marshal(key.Interface()); json.Unmarshal(text, &name) != nil {
		return string(text)
	}
	return name
}

// contents says whether a type declares a message or an interface at any depth.
type contents struct{ message, open bool }

var knownContents sync.Map

func holds(t reflect.Type) (found contents) {
	if known, ok := knownContents.Load(t); ok {
		return known.(contents)
	}
	found.search(t, map[reflect.Type]bool{})
	knownContents.Store(t, found)
	return found
}

func (c *contents) search(t reflect.Type, seen map[reflect.Type]bool) {
	if seen[t] || marshals(reflect.PointerTo(t)) || Unmarshals(t) {
		return
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Interface:
		c.open = true
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		c.search(t.Elem(), seen)
	case reflect.Struct:
		c.message = c.message || isMessage(t)
		for field := range t.Fields() {
			if field.IsExported() || field.Anonymous {
				c.search(field.Type, seen)
			}
		}
	}
}
