package jsonvalue

import (
	"cmp"
	"encoding"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strings"
)

type schema = map[string]any

// Schema returns a JSON Schema that the values of t match, or "" if it would say nothing or be too long.
func Schema(t reflect.Type) string {
	if t.Size() == 0 {
		return ""
	}
	budget := 2000
	text := string(Must(schemaOf(t, nil, &budget)))
	if text == "{}" || len(text) > 65_536 {
		return ""
	}
	return text
}

func schemaOf(t reflect.Type, outer []reflect.Type, budget *int) schema {
	*budget--
	pointer := reflect.PointerTo(t)
	if t == timeType {
		return schema{"type": "string"}
	}
	if *budget < 0 || len(outer) > 12 || slices.Contains(outer, t) || t == reflect.TypeFor[json.Number]() ||
		isMessage(t) || marshals(pointer) || Unmarshals(t) || implements[encoding.TextUnmarshaler](pointer) {
		return schema{}
	}
	inner := func(part reflect.Type) schema { return schemaOf(part, append(slices.Clip(outer), t), budget) }
	switch zero := reflect.Zero(t); {
	case zero.CanInt():
		limit := int64(math.MaxInt64) >> (64 - t.Bits())
		return schema{"type": "integer", "minimum": -limit - 1, "maximum": limit}
	case zero.CanUint():
		return schema{"type": "integer", "minimum": 0, "maximum": uint64(math.MaxUint64) >> (64 - t.Bits())}
	case zero.CanFloat():
		return schema{"type": "number"}
	}
	switch t.Kind() {
	case reflect.Bool:
		return schema{"type": "boolean"}
	case reflect.String:
		return schema{"type": "string"}
	case reflect.Pointer:
		return schema{"anyOf": []schema{inner(t.Elem()), {"type": "null"}}}
	case reflect.Array:
		return schema{"type": "array", "items": inner(t.Elem()), "minItems": t.Len(), "maxItems": t.Len()}
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return schema{"type": []string{"string", "null"}}
		}
		return schema{"type": []string{"array", "null"}, "items": inner(t.Elem())}
	case reflect.Map:
		return schema{"type": []string{"object", "null"}, "additionalProperties": inner(t.Elem())}
	case reflect.Struct:
		properties := schema{}
		for field := range t.Fields() {
			name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
			if field.IsExported() && !field.Anonymous && name != "-" && !strings.Contains(options, "string") {
				properties[cmp.Or(name, field.Name)] = inner(field.Type)
			}
		}
		return schema{"type": "object", "properties": properties}
	}
	return schema{}
}
