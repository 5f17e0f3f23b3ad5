package jsonvalue

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"math/rand/v2"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/typepb"

	"holdfast.local/holdfast/internal/jsonvalue/testdata/opaque"
	"holdfast.local/holdfast/internal/jsonvalue/testdata/open"
)

const payment = `{"totalCents": "9007199254740993", "paidAt": "2026-01-02T03:04:05.000000006Z", "card": "visa", "state": "PAID",
	"parts": [{"token": ""}, {"other": {"points": "0"}}], "byYear": {"2026": {"paidAt": "2026-01-01T00:00:00Z", "card": ""}},
	"notes": {"a": [1, null]}, "ratio": 0}`

func roundTrip[T any](t *testing.T, value T) T {
	t.Helper()
	text, err := Encode("it", value)
	if err != nil {
		t.Fatal(err)
	}
	decoded, err := Decode[T](Ordered(text))
	if err != nil || UnknownField[T](text) != "" || Decodable(reflect.TypeFor[T]()) != nil {
		t.Fatal(string(text), err, UnknownField[T](text))
	}
	return decoded
}

func thin(message protoreflect.Message, random *rand.Rand) {
	for i := range message.Descriptor().Fields().Len() {
		if random.IntN(2) == 0 {
			message.Clear(message.Descriptor().Fields().Get(i))
		}
	}
}

func checkMessages[M proto.Message](t *testing.T, whole M) {
	if err := protojson.Unmarshal([]byte(payment), whole); err != nil {
		t.Fatal(err)
	}
	type Inner struct{ List []M }
	type outer struct {
		Inner
		One  M `json:"one"`
		ByID map[int]M
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		want := proto.Clone(whole).(M)
		thin(want.ProtoReflect(), random)
		canonical, err := Decode[outer](fmt.Appendf(nil, `{"ONE": %s}`, protojson.Format(want)))
		nested := roundTrip(t, outer{Inner{[]M{want}}, want, map[int]M{7: want}})
		untyped, _ := Decode[M](Must(roundTrip[any](t, want)))
		for i, got := range []M{roundTrip(t, want), nested.One, nested.List[0], nested.ByID[7], canonical.One, untyped} {
			if !proto.Equal(got, want) {
				t.Fatalf("%d: got %v, %v; want %v", i, got, err, want)
			}
		}
	}
	for text, want := range map[string]string{
		`{"one": {"card": "a", "points": 1}}`: "one.points is a second member",
		`{"one": {"state": "SECRET"}}`:        "one.state does not fit",
		`{"List": [{"total_cents": 1.5}]}`:    "List.0.total_cents does not fit",
		`{"one": 3}`:                          "one does not fit",
	} {
		if _, err := Decode[outer](json.RawMessage(text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Error(text, err)
		}
	}
	if name := UnknownField[M](json.RawMessage(`{"card": "a", "tip": 1}`)); name != `"tip"` {
		t.Error(name)
	}
}

func TestMessagesArriveWhole(t *testing.T)       { checkMessages(t, &open.Payment{}) }
func TestOpaqueMessagesArriveWhole(t *testing.T) { checkMessages(t, &opaque.Payment{}) }

func TestMessagesKeepTheirReleasedForm(t *testing.T) {
	for _, message := range []any{&typepb.Field{TypeUrl: "u", Kind: 3}, &open.Payment{TotalCents: 5, PaidAt: timestamppb.New(time.Unix(9, 0))}} {
		if text, err := Encode("it", message); err != nil || string(text) != string(Must(message)) {
			t.Error(string(text), err)
		}
	}
	text, _ := Encode("it", &open.Payment{TotalCents: 5, Method: &open.Payment_Points{Points: 2}})
	if string(text) != `{"points":2,"total_cents":5}` {
		t.Error(string(text))
	}
}

func TestAnEmbeddedMessageIsNotLostInSilence(t *testing.T) {
	for _, err := range []error{
		second(Encode("it", struct{ *open.Payment }{&open.Payment{Method: &open.Payment_Card{Card: "a"}}})),
		second(Encode("it", struct{ *opaque.Payment }{opaque.Payment_builder{TotalCents: 1}.Build()})),
	} {
		if err == nil {
			t.Error("accepted")
		}
	}
}

func TestUnknownFieldsAreReportedOnce(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	warnedMessages.Clear()
	message := &open.Payment{PaidAt: timestamppb.New(time.Unix(9, 0))}
	message.PaidAt.ProtoReflect().SetUnknown([]byte{15 << 3, 1})
	roundTrip(t, message)
	roundTrip(t, message)
	if text := logged.String(); strings.Count(text, "unknown fields") != 1 || !strings.Contains(text, "google.protobuf.Timestamp") {
		t.Error(text)
	}
}

func TestUnknownFieldsArePreservedOnRequest(t *testing.T) {
	KeepUnknown.Store(true)
	defer KeepUnknown.Store(false)
	message := &open.Payment{PaidAt: timestamppb.New(time.Unix(9, 0))}
	message.PaidAt.ProtoReflect().SetUnknown([]byte{15 << 3, 1})
	if got := roundTrip(t, []*open.Payment{message})[0]; !proto.Equal(got, message) {
		t.Error(got)
	}
	if second(Encode("it", struct{ *timestamppb.Timestamp }{message.PaidAt})) == nil {
		t.Error("an embedded message lost them")
	}
	newer, err := Decode[*timestamppb.Timestamp](json.RawMessage(`{"seconds": 9, "$holdfast_unknown": "EAc="}`))
	if newer.GetSeconds() != 9 || newer.GetNanos() != 7 {
		t.Error(newer, err)
	}
}

func second(_ json.RawMessage, err error) error { return err }

func TestSalvageKeepsTheRestOfAProvidersObject(t *testing.T) {
	type charge struct {
		ID    string `json:"id"`
		At    time.Time
		Score float64
		Self  *charge
		Retry func()
	}
	value := &charge{ID: "c1", At: time.Unix(0, 0).UTC(), Score: math.NaN(), Retry: func() {}}
	value.Self = value
	if text := string(Salvage(value)); text != `{"At":"1970-01-01T00:00:00Z","Retry":null,"Score":"NaN","Self":null,"id":"c1"}` {
		t.Error(text)
	}
	response := &http.Response{StatusCode: 201, Request: &http.Request{Header: http.Header{"Authorization": {"secret"}}}}
	if text := string(Salvage(response)); !strings.Contains(text, `"StatusCode":201`) || strings.Contains(text, "secret") {
		t.Error(text)
	}
	if string(Salvage(strings.Repeat("x", MaxBytes))) != Omitted {
		t.Error("a large value was accepted")
	}
	if text := Salvage([]any{make([]int, 500_000), math.NaN()}); len(text) < 1_000_000 {
		t.Errorf("many values became %s", text)
	}
}
