package jsonvalue

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestReaches(t *testing.T) {
	type Base struct{ Customer string }
	type request struct {
		Base
		Order *struct {
			Cents int `json:"cents,omitempty"`
		} `json:"order"`
		Extra json.RawMessage
		Tags  map[string]int
	}
	for pointer, want := range map[string][2]bool{
		"":             {true, false},
		"/Customer":    {true, false},
		"/order/cents": {true, true},
		"/Extra/any":   {true, false},
		"/Tags/any":    {true, false},
		"/customer":    {false, false},
		"/cents":       {false, false},
		"/Customer/id": {false, false},
	} {
		if found, omitsZero := Reaches(reflect.TypeFor[request](), pointer); [2]bool{found, omitsZero} != want {
			t.Errorf("%q: %v, %v", pointer, found, omitsZero)
		}
	}
}
