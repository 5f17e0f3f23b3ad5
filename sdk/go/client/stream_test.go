package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

// serve answers each request with the next response, and returns a client that never reaches Kafka.
func serve(t *testing.T, responses ...func(http.ResponseWriter, *http.Request)) *Client {
	next := make(chan func(http.ResponseWriter, *http.Request), len(responses))
	for _, response := range responses {
		next <- response
	}
	close(next)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (<-next)(w, r) }))
	t.Cleanup(server.Close)
	unused := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(unused.Close)
	c, err := New(Config{Brokers: []string{unused.Listener.Addr().String()}, API: server.URL, Token: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func text(body string) func(http.ResponseWriter, *http.Request) {
	return func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }
}

func TestAStreamContinuesAfterItsLastCompleteEvent(t *testing.T) {
	c := serve(t,
		text(": alive\n\nid: 1\nevent: chunk\ndata: {\"data\":\"a\"}\n\nid: 2\nevent: new\ndata: {}\n\nid: 3\nevent: chunk\ndata: {\"da"),
		func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, "id: 4\nevent: end\ndata: {\"after\":%s}\n\n", r.FormValue("after"))
		})
	var got []string
	for event, err := range c.Stream(t.Context(), "t") {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%s %s", event.Type, event.Data))
	}
	if want := []string{`chunk "a"`, `end {"after":2}`}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestAnInvalidEventEndsAStream(t *testing.T) {
	var last error
	for _, last = range serve(t, text(": alive\n\nevent: chunk\ndata: {\n\n")).Stream(t.Context(), "t") {
	}
	if !errors.Is(last, errInvalidEvent) {
		t.Error(last)
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/elsewhere", http.StatusFound) })
	var refusal *APIError
	if _, err := c.List(t.Context()); !errors.As(err, &refusal) || refusal.Status != http.StatusFound {
		t.Error(err)
	}
}
