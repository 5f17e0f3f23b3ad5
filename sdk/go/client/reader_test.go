package client

import "testing"

func TestAWaitIgnoresTheEventsBeforeATakeover(t *testing.T) {
	ended := func(offset int64, output string) remembered {
		value := `{"type":"run.succeeded","tenant_id":"default","output":"` + output + `"}`
		return remembered{offset: offset, key: "t", value: []byte(value)}
	}
	r := &reader{byKey: map[string][]remembered{}, waits: map[string][]*wait{}, changed: map[*wait]bool{}}
	join := func() *wait {
		w := &wait{taskID: "t", tenantID: "default", next: offsets{}, seen: map[any]*Event{}}
		r.add(w)
		return w
	}
	early := join()
	r.remember(ended(0, "earlier"))
	r.remember(remembered{offset: 1, origin: "-"})
	late := join()
	if early.latest() != nil || late.latest() != nil {
		t.Fatal("a wait has kept the event of the earlier installation")
	}
	r.remember(ended(2, "current"))
	for _, w := range []*wait{early, late} {
		if got := string(w.latest().Output); got != `"current"` {
			t.Errorf("the output is %s", got)
		}
	}
}
