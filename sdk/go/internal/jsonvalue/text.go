package jsonvalue

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	maxDepth   = 60       // the pod accepts 64 levels, and its messages use some
	escapeMark = "\ufdd0" // starts a string that the pod has escaped
	unsetKey   = "$holdfast_unset"
)

type findings struct {
	depth                                             int
	invalidUTF8, reserved, loneSurrogate, longInteger bool
}

// scan looks for what PostgreSQL or encoding/json would not keep in valid JSON text.
func scan(text []byte) findings {
	found := findings{invalidUTF8: !utf8.Valid(text)}
	depth, digits := 0, 0
	for i := 0; i < len(text); i++ {
		c := text[i]
		if digits++; c < '0' || c > '9' {
			digits = 0
		}
		switch {
		case digits > 7: // float32 holds no more
			found.longInteger = true
		case c == '[' || c == '{':
			depth++
			found.depth = max(found.depth, depth)
		case c == ']' || c == '}':
			depth--
		case c == '"':
			i = found.scanString(text, i+1)
		}
	}
	return found
}

// scanString returns the index of the closing quote.
func (f *findings) scanString(text []byte, i int) int {
	f.reserved = f.reserved || bytes.HasPrefix(text[i:], []byte(escapeMark)) || codeUnit(text[i:]) == 0xfdd0
	for ; i < len(text) && text[i] != '"'; i++ {
		if text[i] != '\\' {
			continue
		}
		switch unit := codeUnit(text[i:]); {
		case unit == 0:
			f.reserved = true
		case unit&^0x3ff == 0xd800 && codeUnit(text[i+6:])&^0x3ff == 0xdc00:
			i += 6
		case unit&^0x7ff == 0xd800:
			f.loneSurrogate = true
		}
		i++
	}
	return i
}

// codeUnit returns the value of a leading \uXXXX, or -1.
func codeUnit(text []byte) int {
	if len(text) >= 6 && text[0] == '\\' && text[1] == 'u' {
		if unit, err := strconv.ParseUint(string(text[2:6]), 16, 16); err == nil {
			return int(unit)
		}
	}
	return -1
}

// Parse returns valid JSON as maps, slices, strings, json.Numbers, booleans and nil.
func Parse(text json.RawMessage) any {
	var value any
	_ = unmarshal(text, &value)
	return value
}

// Write is the reverse of Parse. Keys are in the order of jsonb: shorter ones first, then by bytes.
func Write(value any) json.RawMessage { return appendValue(nil, value, false) }

// Ordered gives a value from the pod the same key order with and without encryption.
func Ordered(text json.RawMessage) json.RawMessage { return Write(Parse(text)) }

// Restored is Ordered for what a tool returned. It undoes the pod's escapes and the Python SDK's annotations.
func Restored(text json.RawMessage) json.RawMessage { return appendValue(nil, Parse(text), true) }

func sortedKeys(object map[string]any) []string {
	return slices.SortedFunc(maps.Keys(object), func(a, b string) int {
		return cmp.Or(len(a)-len(b), strings.Compare(a, b))
	})
}

func appendValue(out []byte, value any, restore bool) []byte {
	switch value := value.(type) {
	case map[string]any:
		out = append(out, '{')
		for _, key := range sortedKeys(value) {
			if !restore || key != unsetKey {
				out = append(appendValue(out, key, restore), ':')
				out = append(appendValue(out, value[key], restore), ',')
			}
		}
		return append(bytes.TrimSuffix(out, []byte(",")), '}')
	case []any:
		out = append(out, '[')
		for _, item := range value {
			out = append(appendValue(out, item, restore), ',')
		}
		return append(bytes.TrimSuffix(out, []byte(",")), ']')
	case json.Number:
		return append(out, value...)
	case string:
		if source, escaped := strings.CutPrefix(value, escapeMark); escaped && restore {
			if quoted := []byte(`"` + source + `"`); json.Valid(quoted) {
				return append(out, quoted...)
			}
		}
	}
	return append(out, Must(value)...)
}
