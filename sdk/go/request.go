package holdfast

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"

	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/wire"
)

const (
	maxFields        = 64
	maxDefaultsBytes = 4096
)

// request is the target and the payload of a call or child, as parsed JSON.
// It decides whether a replay still sends what was recorded.
type request map[string]any

// zeroField is a field with a zero value. Adding or removing one in a struct is not a change of request.
type zeroField struct {
	Path  []string `json:"p"`
	Value any      `json:"v"`
}

func requestOf(intent *wire.Intent) request {
	if intent.Handler != "" {
		return request{"handler": intent.Handler, "input": jsonvalue.Parse(intent.Input)}
	}
	return request{"tool": intent.Tool, "request": jsonvalue.Parse(intent.Request)}
}

func digest(text []byte) string {
	sum := sha256.Sum256(text)
	return fmt.Sprintf("%x", sum[:16])
}

func (q request) digest() string { return digest(jsonvalue.Write(map[string]any(q))) }

// describe fills in the start entry.
func (q request) describe(entry *wire.Entry) {
	entry.Digest, entry.Fields = q.digest(), string(jsonvalue.Must(q.checksums()))
	var zeros []zeroField
	withoutZeros(map[string]any(q), nil, &zeros)
	if text := jsonvalue.Must(zeros); len(zeros) > 0 && len(text) <= maxDefaultsBytes {
		entry.Defaults = string(text)
	}
}

// restore gives the intent the recorded request. It returns false if they differ in more than zero fields.
func (q request) restore(intent *wire.Intent, recorded *wire.Entry) bool {
	if recorded.Digest == q.digest() {
		return true
	}
	candidate := withoutZeros(map[string]any(q), nil, new([]zeroField)).(map[string]any)
	zeros, _ := jsonvalue.Decode[[]zeroField](json.RawMessage(recorded.Defaults))
	for _, zero := range zeros {
		insert(candidate, zero.Path, zero.Value)
	}
	if recorded.Digest != request(candidate).digest() {
		return false
	}
	if intent.Handler != "" {
		intent.Input = jsonvalue.Write(candidate["input"])
	} else {
		intent.Request = jsonvalue.Write(candidate["request"])
	}
	return true
}

func isZero(value any) bool {
	switch value := value.(type) {
	case map[string]any:
		for _, member := range value {
			if !isZero(member) {
				return false
			}
		}
		return true
	case []any:
		return len(value) == 0
	}
	return value == nil || value == false || value == "" || value == json.Number("0") || value == "0001-01-01T00:00:00Z"
}

func withoutZeros(value any, path []string, zeros *[]zeroField) any {
	switch value := value.(type) {
	case map[string]any:
		kept := map[string]any{}
		for _, key := range slices.Sorted(maps.Keys(value)) {
			if below := append(slices.Clip(path), key); isZero(value[key]) {
				*zeros = append(*zeros, zeroField{below, value[key]})
			} else {
				kept[key] = withoutZeros(value[key], below, zeros)
			}
		}
		return kept
	case []any:
		kept := make([]any, len(value))
		for i, item := range value {
			kept[i] = withoutZeros(item, append(slices.Clip(path), strconv.Itoa(i)), zeros)
		}
		return kept
	}
	return value
}

// insert adds a field that is missing. If the shape has changed, no digest will match.
func insert(into any, path []string, value any) {
	if len(path) == 0 {
		return
	}
	switch into := into.(type) {
	case map[string]any:
		if member, ok := into[path[0]]; ok {
			insert(member, path[1:], value)
		} else if len(path) == 1 {
			into[path[0]] = value
		}
	case []any:
		if i, err := strconv.Atoi(path[0]); err == nil && i >= 0 && i < len(into) {
			insert(into[i], path[1:], value)
		}
	}
}

// checksums returns one for each field, as deep as the limit allows. They serve only to name a changed field.
func (q request) checksums() map[string]string {
	level := map[string]any(q)
	for opened := true; opened; {
		deeper := map[string]any{}
		opened = false
		for path, value := range level {
			if object, ok := value.(map[string]any); ok && len(object) > 0 && len(object) <= maxFields {
				opened = true
				for key, member := range object {
					deeper[path+"."+key] = member
				}
			} else {
				deeper[path] = value
			}
		}
		if len(deeper) > maxFields {
			break
		}
		level = deeper
	}
	sums := make(map[string]string, len(level))
	for path, value := range level {
		sums[fmt.Sprintf("%.100s", path)] = fmt.Sprintf("%04x", crc32.ChecksumIEEE(jsonvalue.Write(value))&0xffff)
	}
	return sums
}

// difference says what changed, without values.
func (q request) difference(recorded *wire.Entry) string {
	before, _ := jsonvalue.Decode[map[string]string](json.RawMessage(recorded.Fields))
	after := q.checksums()
	var changed, others []string
	for path, sum := range after {
		if old, ok := before[path]; !ok {
			others = append(others, path)
		} else if old != sum {
			changed = append(changed, path)
		}
	}
	for path := range before {
		if after[path] == "" {
			others = append(others, path)
		}
	}
	if len(changed) == 0 {
		changed = others
	}
	if len(changed) == 0 {
		return "now has a different target or request"
	}
	slices.Sort(changed)
	return "now has a different " + strings.Join(changed[:min(len(changed), 5)], ", ")
}
