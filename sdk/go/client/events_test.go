package client

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func TestReadingAnOmittedBodyIsAnError(t *testing.T) {
	for _, kind := range []string{RunSucceeded, RunFailed, OperationSucceeded, RolledBack, "order.paid", "run"} {
		event, err := parseEvent([]byte(`{"type":"` + kind + `","omitted":{"fetch":"holdfast show t"}}`))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := event.Body(); !errors.Is(err, ErrResultGone) || !strings.Contains(err.Error(), "holdfast show t") {
			t.Errorf("%s: Body returned %v", kind, err)
		}
		if field := *event.bodyField(); len(field) == 0 || json.Valid(field) {
			t.Errorf("%s: the field is %q", kind, field)
		}
	}
	event, _ := parseEvent([]byte(`{"type":"run.succeeded","output":null}`))
	if body, err := event.Body(); string(body) != "null" || err != nil {
		t.Errorf("a null output reads as %q, %v", body, err)
	}
}
