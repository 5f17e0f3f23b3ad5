package jsonvalue

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

type (
	secret  struct{ Name, token string }
	stamped struct {
		time.Time
		Note string
	}
	inner    struct{ ID int }
	shadowed struct {
		inner
		ID int
	}
	link struct{ Next *link }
)

func failure[T any](value T) error {
	_, err := Encode("it", value)
	return err
}

func TestValuesThatWouldChangeAreRefusedByName(t *testing.T) {
	cycle := &link{}
	cycle.Next = cycle
	var deep any
	for range 61 {
		deep = []any{deep}
	}
	for want, err := range map[string]error{
		"Ratio is NaN":                  failure(struct{ Ratio float64 }{math.NaN()}),
		"[k][1] is +Inf":                failure(map[string]any{"k": []any{1, math.Inf(1)}}),
		"the value is not valid UTF-8":  failure("\xff"),
		"has a key that is not valid":   failure(map[string]int{"\xff": 1}),
		"[0] contains U+0000":           failure([]string{"a\x00"}),
		"starts with U+FDD0":            failure("\ufdd0x"),
		"token is an unexported field":  failure(secret{"a", "b"}),
		"[0].token is an unexported":    failure([]any{&secret{token: "b"}}),
		"s is an unexported field":      failure[any](errors.New("x")),
		"Note would arrive changed":     failure(stamped{time.Now(), "lost"}),
		"[0].Note would arrive changed": failure([]any{stamped{time.Now(), "lost"}}),
		"inner.ID would arrive changed": failure(shadowed{inner{1}, 2}),
		"zone offset with seconds":      failure(time.Now().In(time.FixedZone("LMT", 3208))),
		"cannot be decoded again":       failure(struct{ Err error }{errors.New("x")}),
		"cannot unmarshal \"{}\"":       failure(map[string]big.Int{"n": *big.NewInt(1)}),
		"chan int, which JSON lacks":    failure(make(chan int)),
		"it cannot be stored as JSON: " + strings.Repeat("Next.", 8) + "... is cyclic": failure(cycle),
		"nested more than 60":    failure(deep),
		"half a surrogate pair":  failure(json.RawMessage(`"\ud800"`)),
		"exceeds 16777216 bytes": failure(strings.Repeat("x", MaxBytes)),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestExactValuesArriveUnchanged(t *testing.T) {
	type exact struct {
		Min     int64
		Max     uint64
		Small   float64
		Single  float32
		Bytes   []byte
		Fixed   [2]byte
		At      time.Time
		For     time.Duration
		Big     *big.Int
		Address netip.Addr
		ByID    map[int64]string
		Open    any
		Skipped secret `json:"-"`
		inner
	}
	sent := exact{
		math.MinInt64, math.MaxUint64, math.SmallestNonzeroFloat64, 123456789, []byte{0, 255}, [2]byte{1, 2},
		time.Date(2031, 2, 3, 4, 5, 6, 789, time.FixedZone("", 3600)), time.Nanosecond, new(big.Int).Lsh(big.NewInt(1), 200),
		netip.MustParseAddr("::1"), map[int64]string{math.MaxInt64: "é\u2028😀<"}, json.Number("9007199254740993"), secret{}, inner{7},
	}
	text, err := Encode("it", sent)
	if err != nil {
		t.Fatal(err)
	}
	got, err := Decode[exact](Ordered(text))
	if err != nil || !got.At.Equal(sent.At) {
		t.Fatal(got.At, err)
	}
	if got.At = sent.At; !reflect.DeepEqual(got, sent) {
		t.Errorf("got %+v, want %+v", got, sent)
	}
}

type positive struct{ N int }

func (p positive) Validate() error {
	if p.N <= 0 {
		return errors.New("N must be positive")
	}
	return nil
}

type quoted struct {
	F float64 `json:",string"`
	N int     `json:",string"`
}

func refusal[T any](text string) error {
	_, err := Accept[T]([]byte(text))
	return err
}

func TestDecodingRefusesToChangeAValue(t *testing.T) {
	for want, err := range map[string]error{
		"ID would be rounded":                      refusal[struct{ ID float64 }](`{"id":9007199254740993}`),
		"[0] would be rounded":                     refusal[[]float32](`[16777217]`),
		"has 3 items instead of 2":                 refusal[[2]int](`[1,2,3]`),
		"half a surrogate pair":                    refusal[string](`"\udc00"`),
		"N: the JSON number has a decimal point":   refusal[positive](`{"N":3.0}`),
		"value: the JSON number does not fit int8": refusal[int8](`128`),
		"value: the JSON null does not fit bool":   refusal[bool](`null`),
		"F is NaN":                                 refusal[quoted](`{"F":"NaN"}`),
		"[0].F is +Inf":                            refusal[[]quoted](`[{"F":"Infinity"}]`),
		"has a key that is NaN":                    refusal[map[float64]int](`{"NaN":1}`),
		"N: the JSON number does not fit int":      refusal[quoted](`{"N":"seven"}`),
		"N must be positive":                       refusal[*positive](`{"N":0}`),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := errors.Join(refusal[struct{}](`null`), refusal[*positive](`null`), refusal[float64](`9007199254740992`),
		refusal[quoted](`{"F":"1.5"}`), refusal[string](`"\ud83d\ude00 \\ud800"`)); err != nil {
		t.Error(err)
	}
}

// streamed has only the methods of encoding/json/v2, which encoding/json calls too.
type streamed struct{ cents int64 }

func (s streamed) MarshalJSONTo(out *jsontext.Encoder) error {
	return out.WriteToken(jsontext.Int(s.cents))
}

func (s *streamed) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(in, &s.cents)
}

func TestTheMethodsOfVersion2AreACustomEncoding(t *testing.T) {
	text, err := Encode("it", streamed{5})
	if got, _ := Decode[streamed](text); err != nil || string(text) != "5" || got.cents != 5 {
		t.Errorf("got %s, %v, %v", text, got, err)
	}
	if got := Schema(reflect.TypeFor[streamed]()); got != "" {
		t.Errorf("got the schema %s", got)
	}
}

// Open runs hold digests of this text, which the encoding/json of Go 1.26 wrote.
func TestTheDigestedFormIsStable(t *testing.T) {
	text, err := Encode("it", map[string]any{
		"text":    "<&>/\u2028\x7f\b\f\x01é\U0001f600",
		"numbers": []any{1e21, 1e20, 1e-6, 1e-7, float32(0.1), math.Copysign(0, -1), json.Number("1.50")},
		"keys":    map[int][]byte{10: {255}, 9: nil},
		"times":   []any{time.Unix(1, 5000).In(time.FixedZone("", 3600)), time.Second},
	})
	want := `{"keys":{"9":null,"10":"/w=="},"text":"<&>/\u2028` + "\x7f" + `\b\f\u0001é😀",` +
		`"times":["1970-01-01T01:00:01.000005+01:00",1000000000],"numbers":[1e+21,100000000000000000000,0.000001,1e-7,0.1,-0,1.50]}`
	if got := Ordered(text); err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestNilCollectionsAreNull(t *testing.T) {
	text, err := Encode("it", struct {
		List    []int
		Omitted []int `json:",omitzero"`
	}{})
	if err != nil || string(text) != `{"List":null}` {
		t.Errorf("got %s, %v", text, err)
	}
}

func TestRestoredUndoesThePodsEscapes(t *testing.T) {
	got := Restored([]byte(`{"bb": "\ufdd0a\\u0000", "c": [1.50, {}], "$holdfast_unset": ["c"]}`))
	if want := `{"c":[1.50,{}],"bb":"a\u0000"}`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSchemaDescribesFields(t *testing.T) {
	type result struct {
		N    int8 `json:"n"`
		Next *result
	}
	want := `{"properties":{"Next":{"anyOf":[{},{"type":"null"}]},"n":{"maximum":127,"minimum":-128,"type":"integer"}},"type":"object"}`
	if got := Schema(reflect.TypeFor[result]()); got != want {
		t.Errorf("got %s", got)
	}
}

func FuzzText(f *testing.F) {
	for _, seed := range []string{`{"b":[1e3,"\ud800"],"":{"a,":","}}`, `"\ufdd0\\"`, `["\\u0000",[],{}]`, `"\ud83d\ude00"`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		found := scan(text)
		if !json.Valid(text) {
			return
		}
		if !reflect.DeepEqual(Parse(Ordered(text)), Parse(text)) || !json.Valid(Restored(text)) {
			t.Errorf("%s became %s", text, Ordered(text))
		}
		if s, ok := Parse(text).(string); ok && found.reserved != (strings.Contains(s, "\x00") || strings.HasPrefix(s, escapeMark)) {
			t.Errorf("%s: reserved is %v", text, found.reserved)
		}
	})
}
