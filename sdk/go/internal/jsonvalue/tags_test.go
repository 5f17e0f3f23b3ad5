package jsonvalue

import (
	"testing"
	"time"
)

func TestTaggedValuesAreRead(t *testing.T) {
	type order struct {
		At     time.Time
		Count  int64
		Prices map[int]string
	}
	text := []byte(`{"at": {"$holdfast": "$datetime", "value": "1970-01-01T01:00:01+01:00[Europe/Berlin]"},
 "count": {"$holdfast": "$bigint", "value": "9007199254740993"},
 "prices": {"$holdfast": "$dict", "value": [[7, {"$holdfast": "$decimal", "value": "12.30"}]]}}`)
	got, err := Accept[order](text)
	if err != nil || got.At.Unix() != 1 || got.Count != 1<<53+1 || got.Prices[7] != "12.30" || UnknownField[order](text) != "" {
		t.Error(got, err)
	}
	if got, err := Decode[map[int]int]([]byte(`{"$holdfast": "$dict", "value": [[1, 1], ["1", 2]]}`)); err == nil {
		t.Error("an entry was lost:", got)
	}
}
