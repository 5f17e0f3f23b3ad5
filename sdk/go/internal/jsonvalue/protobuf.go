// Protobuf messages in the form that encoding/json gives them, extended to oneofs, extensions and opaque messages.
// Stored runs have that form, so the canonical JSON mapping is only read.

package jsonvalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// isMessage is false for a struct that only embeds a message.
func isMessage(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || !reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]()) {
		return false
	}
	for field := range t.Fields() {
		if field.Anonymous {
			return false
		}
	}
	return true
}

// checkedText fails where encoding/json would replace bytes.
type checkedText string

func (s checkedText) MarshalText() ([]byte, error) {
	if !utf8.ValidString(string(s)) {
		return nil, errors.New("a string is not valid UTF-8")
	}
	return []byte(s), nil
}

// KeepUnknown stores the unknown fields of a message under unknownKey. They are read regardless.
var KeepUnknown atomic.Bool

const unknownKey = "$holdfast_unknown"

var warnedMessages sync.Map

// warnOfUnknownFields logs once for each type. A refusal would fail working programs whenever a server adds a field.
func warnOfUnknownFields(message protoreflect.Message) {
	name := string(message.Descriptor().FullName())
	if _, warned := warnedMessages.LoadOrStore(name, true); !warned {
		slog.Warn("holdfast: the unknown fields of a protobuf message are not stored;"+
			" call holdfast.PreserveUnknownFields(), or regenerate its code", "type", name)
	}
}

func messageTree(message protoreflect.Message) any {
	if custom, ok := message.Interface().(json.Marshaler); ok {
		return custom
	}
	tree := map[string]any{}
	if unknown := message.GetUnknown(); len(unknown) > 0 && KeepUnknown.Load() {
		tree[unknownKey] = []byte(unknown)
	} else if len(unknown) > 0 {
		warnOfUnknownFields(message)
	}
	for field, value := range message.Range {
		switch {
		case field.IsList():
			items := make([]any, value.List().Len())
			for i := range items {
				items[i] = valueTree(value.List().Get(i))
			}
			tree[field.TextName()] = items
		case field.IsMap():
			entries := map[string]any{}
			for key, item := range value.Map().Range {
				entries[key.String()] = valueTree(item)
			}
			tree[field.TextName()] = entries
		default:
			tree[field.TextName()] = valueTree(value)
		}
	}
	return tree
}

func valueTree(value protoreflect.Value) any {
	switch value := value.Interface().(type) {
	case protoreflect.Message:
		return messageTree(value)
	case string:
		return checkedText(value)
	case []byte:
		return append([]byte{}, value...) // null would unset a oneof
	default:
		return value
	}
}

// sameMessage compares the stored forms.
func sameMessage(a, b proto.Message) bool {
	first, err := Marshal(messageTree(a.ProtoReflect()))
	second, _ := Marshal(messageTree(b.ProtoReflect()))
	return err == nil && bytes.Equal(first, second)
}

// survivesPlainJSON reports whether encoding/json alone restores the message.
func survivesPlainJSON(message proto.Message) bool {
	decoded := message.ProtoReflect().New().Interface()
	text, err := json.Marshal(message)
	return err == nil && json.Unmarshal(text, decoded) == nil && sameMessage(message, decoded)
}

type messageReader struct{ unknownField string }

func (r *messageReader) read(node any, message protoreflect.Message) *problem {
	text, kind := Write(node), message.Descriptor()
	if decodeStrictly(text, message.Interface()) == nil {
		return nil
	}
	object, ok := node.(map[string]any)
	if object[unknownKey] != nil {
		return r.readWithUnknown(object, message)
	}
	if _, custom := message.Interface().(json.Unmarshaler); !ok || custom || object["@type"] != nil && kind.FullName() == "google.protobuf.Any" {
		return misfit(protojson.Unmarshal(text, message.Interface()), kind)
	}
	for _, key := range sortedKeys(object) {
		field, value := fieldNamed(kind, key), object[key]
		var p *problem
		switch {
		case value == nil && (field == nil || field.Message() == nil || field.Message().FullName() != "google.protobuf.Value" || field.IsList()):
		case field == nil:
			r.unknownField = key
		case field.ContainingOneof() != nil && message.WhichOneof(field.ContainingOneof()) != nil && !message.Has(field):
			p = &problem{text: "is a second member of the oneof " + string(field.ContainingOneof().Name())}
		default:
			p = r.readField(value, message, field)
		}
		if p != nil {
			return p.under(".%s", key)
		}
	}
	return nil
}

// readWithUnknown parses the unknown fields again, so that newer generated code finds its own among them.
func (r *messageReader) readWithUnknown(object map[string]any, message protoreflect.Message) *problem {
	var unknown []byte
	if err := json.Unmarshal(Write(object[unknownKey]), &unknown); err != nil {
		return misfit(err, message.Descriptor())
	}
	known := maps.Clone(object)
	delete(known, unknownKey)
	if p := r.read(known, message); p != nil {
		return p
	}
	return misfit(proto.UnmarshalOptions{Merge: true, AllowPartial: true}.Unmarshal(unknown, message.Interface()), message.Descriptor())
}

// readField lets protojson convert scalars and map keys, and reads nested messages itself, because they may have either form.
func (r *messageReader) readField(node any, message protoreflect.Message, field protoreflect.FieldDescriptor) *problem {
	message.Clear(field)
	items, isArray := node.([]any)
	entries, isObject := node.(map[string]any)
	switch {
	case field.IsList() && field.Message() != nil && isArray:
		for i, item := range items {
			if p := r.read(item, message.Mutable(field).List().AppendMutable().Message()); p != nil {
				return p.under("[%d]", i)
			}
		}
	case field.IsMap() && field.MapValue().Message() != nil && isObject:
		for name, item := range entries {
			key := reflect.New(reflect.TypeOf(field.MapKey().Default().Interface()))
			if field.MapKey().Kind() == protoreflect.StringKind {
				key.Elem().SetString(name)
			} else if err := json.Unmarshal([]byte(name), key.Interface()); err != nil {
				return misfit(err, field)
			}
			entry := message.Mutable(field).Map().Mutable(protoreflect.ValueOf(key.Elem().Interface()).MapKey())
			if p := r.read(item, entry.Message()); p != nil {
				return p.under("[%s]", name)
			}
		}
	case field.Message() != nil && field.Cardinality() != protoreflect.Repeated:
		return r.read(node, message.Mutable(field).Message())
	default:
		alone := message.New()
		err := protojson.UnmarshalOptions{AllowPartial: true}.Unmarshal(Write(map[string]any{field.TextName(): node}), alone.Interface())
		if alone.Has(field) {
			message.Set(field, alone.Get(field))
		}
		return misfit(err, field)
	}
	return nil
}

func fieldNamed(message protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if field := message.Fields().ByTextName(name); field != nil {
		return field
	}
	if field := message.Fields().ByJSONName(name); field != nil {
		return field
	}
	extension, err := protoregistry.GlobalTypes.FindExtensionByName(protoreflect.FullName(strings.Trim(name, "[]")))
	if err != nil || extension.TypeDescriptor().ContainingMessage().FullName() != message.FullName() {
		return nil
	}
	return extension.TypeDescriptor()
}

// misfit leaves out the text of err, which may quote a private value.
func misfit(err error, target protoreflect.Descriptor) *problem {
	if err == nil {
		return nil
	}
	return &problem{text: fmt.Sprintf("does not fit %s", target.FullName())}
}
