package jsonvalue

import (
	"encoding/json"
	"reflect"
	"testing"
)

type UUID [16]byte

type charged struct {
	Cents   int64  `json:"cents,omitempty"`
	Quoted  int64  `json:"quoted,omitempty,string"`
	Unknown *int64 `json:"unknown,omitempty"`
	Account *UUID  `json:"account,omitempty"`
	Usage   struct {
		Cost float64 `json:"cost,omitempty"`
	} `json:"usage"`
}

func TestAnOmittedZeroIsWritten(t *testing.T) {
	const empty = `{"usage":{}}`
	for _, c := range []struct{ text, pointer, want string }{
		{empty, "/cents", `{"cents":0,"usage":{}}`},
		{empty, "/quoted", `{"quoted":"0","usage":{}}`},
		{empty, "/usage/cost", `{"usage":{"cost":0}}`},
		{empty, "/unknown", empty},
		{empty, "/misspelled", empty},
		{empty, "", empty},
		{`{"cents":7,"usage":{}}`, "/cents", `{"cents":7,"usage":{}}`},
		{`{"cents":7,"usage":{}}`, "/Cents", `{"cents":7,"usage":{}}`},
		{Omitted, "/cents", Omitted},
	} {
		if got := WithZero[charged](json.RawMessage(c.text), c.pointer); string(Ordered(got)) != string(Ordered([]byte(c.want))) {
			t.Errorf("%s at %s: %s", c.text, c.pointer, got)
		}
	}
}

func TestTheTypeOfAKeyWithSeveralSpellings(t *testing.T) {
	for pointer, want := range map[string]string{"/quoted": "number", "/account": "uuid", "/cents": "", "/x": "", "": ""} {
		if got := KeyType(reflect.TypeFor[charged](), pointer); got != want {
			t.Errorf("%s: %q", pointer, got)
		}
	}
}
