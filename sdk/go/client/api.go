package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
)

const (
	apiTimeout     = 15 * time.Second
	maxAPIRequests = 16 // at a time, so that many waits do not open a connection each

	maxRecordBytes       = 900_000
	uploadBytesPerSecond = 100_000
	downloadTimeout      = 2 * time.Minute // for a run, whose input and output can have 16 MiB each
)

// APIError means that the HTTP API refused a request.
type APIError struct {
	Status int    `json:"-"`
	Code   string `json:"code"`
	Detail string `json:"detail"`
}

func (e *APIError) Error() string { return fmt.Sprintf("the API answered %d: %s", e.Status, e.Detail) }

type api struct {
	base, token, tenantID string
	http                  *http.Client
	slots                 chan struct{}
}

func newAPI(config Config) (*api, error) {
	base, err := url.Parse(config.API)
	if err != nil || base.Scheme != "http" && base.Scheme != "https" || base.Hostname() == "" || base.RawQuery+base.Fragment != "" {
		return nil, errors.New("the API address must be an http or https URL without a query")
	}
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // the token goes nowhere else
	return &api{
		base: strings.TrimRight(config.API, "/") + "/api/v1", token: config.Token, tenantID: config.TenantID,
		http: &http.Client{Transport: config.Transport, CheckRedirect: noRedirects}, slots: make(chan struct{}, maxAPIRequests),
	}, nil
}

// target returns a path with escaped parts, and the query of the client's tenant.
func (a *api) target(query url.Values, parts ...string) string {
	scoped := url.Values{"tenant": {a.tenantID}}
	for name, values := range query {
		if len(values) > 0 && values[0] != "" {
			scoped[name] = values
		}
	}
	return path(parts...) + "?" + scoped.Encode()
}

func path(parts ...string) (joined string) {
	for _, part := range parts {
		joined += "/" + strings.ReplaceAll(url.QueryEscape(part), "+", "%20")
	}
	return joined
}

type minimalKey struct{}

// minimal makes a request for a task or run ask for its outcome, without its input and history.
func minimal(ctx context.Context) context.Context { return context.WithValue(ctx, minimalKey{}, true) }

// open sends a GET, or a POST if there is a body. The caller closes the response.
func (a *api) open(ctx context.Context, target string, body any) (*http.Response, error) {
	method, content := http.MethodGet, []byte(nil)
	if body != nil {
		text, err := jsonvalue.EncodeRequest("the request", body)
		if err != nil {
			return nil, err
		}
		method, content = http.MethodPost, text
	}
	request, err := http.NewRequestWithContext(ctx, method, a.base+target, bytes.NewReader(content))
	if err != nil {
		return nil, err
	}
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	if ctx.Value(minimalKey{}) != nil {
		request.Header.Set("Prefer", "return=minimal")
	}
	if a.token != "" {
		request.Header.Set("Authorization", "Bearer "+a.token)
	}
	response, err := a.http.Do(request)
	if err != nil {
		return nil, fmt.Errorf("no answer from the API: %w", err)
	}
	if response.StatusCode >= http.StatusMultipleChoices {
		defer response.Body.Close()
		refusal := &APIError{Status: response.StatusCode}
		_ = json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(refusal) // a proxy may answer with anything
		if refusal.Status == http.StatusRequestEntityTooLarge {
			refusal.Detail = "the request is too large for the API or a proxy in front of it; in nginx, raise client_max_body_size"
		}
		refusal.Detail = cmp.Or(refusal.Detail, http.StatusText(response.StatusCode))
		return nil, refusal
	}
	return response, nil
}

func (a *api) exchange(ctx context.Context, timeout time.Duration, target string, body, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	response, err := a.open(ctx, target, body)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil {
		err = json.Unmarshal(text, answer)
	}
	if err != nil {
		return fmt.Errorf("no usable answer from the API: %w", err)
	}
	return nil
}

func (a *api) request(ctx context.Context, target string, body, answer any) error {
	return a.inTurn(ctx, apiTimeout, target, body, answer)
}

// upload stores the values of a record that is too large for Kafka, and returns the record to send instead.
func (a *api) upload(ctx context.Context, record json.RawMessage) (reference json.RawMessage, err error) {
	if a == nil {
		return nil, fmt.Errorf("the record has %d bytes, which is too large for Kafka, so %w", len(record), ErrNoAPI)
	}
	timeout := apiTimeout + time.Duration(len(record)/uploadBytesPerSecond)*time.Second
	err = a.inTurn(ctx, timeout, path("uploads"), record, &reference)
	return reference, err
}

func (a *api) inTurn(ctx context.Context, timeout time.Duration, target string, body, answer any) error {
	select {
	case a.slots <- struct{}{}:
		defer func() { <-a.slots }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	return a.exchange(ctx, timeout, target, body, answer)
}

// list follows the cursor until it has limit items.
func list[T any](ctx context.Context, a *api, route string, query url.Values, limit int) ([]T, error) {
	if a == nil {
		return nil, ErrNoAPI
	}
	if limit < 0 {
		return nil, fmt.Errorf("the limit must not be negative, but is %d", limit)
	}
	var items []T
	for limit = cmp.Or(limit, 100); len(items) < limit; {
		var page struct {
			Items []T    `json:"items"`
			Next  string `json:"next_cursor"`
		}
		query.Set("limit", fmt.Sprint(min(limit-len(items), 1000)))
		if err := a.request(ctx, a.target(query, route), nil, &page); err != nil {
			return nil, err
		}
		if items = append(items, page.Items...); page.Next == "" {
			break
		}
		query.Set("cursor", page.Next)
	}
	return items, nil
}

// latest returns ErrTaskNotFound with the server's explanation.
func (a *api) latest(ctx context.Context, taskID string) (*RunInfo, error) {
	for asked := false; ; asked = true { // the task may be stored between two requests
		runs, err := list[RunInfo](ctx, a, "runs", url.Values{"task": {taskID}}, 1)
		if err != nil {
			return nil, err
		} else if len(runs) > 0 {
			return &runs[0], nil
		} else if asked {
			return nil, ErrTaskNotFound
		}
		if err := a.request(minimal(ctx), a.target(nil, "tasks", taskID), nil, new(struct{})); err != nil {
			return nil, notFound(err)
		}
	}
}

func notFound(err error) error {
	if refusal := (*APIError)(nil); errors.As(err, &refusal) && refusal.Status == http.StatusNotFound {
		return fmt.Errorf("%w: %s", ErrTaskNotFound, refusal.Detail)
	}
	return err
}

// ending returns an ended run as a result event, or nil if its payload is not certain to be the original.
func (a *api) ending(ctx context.Context, runID, status string) (*Event, error) {
	var task struct {
		Runs []struct {
			RunID     string `json:"run_id"`
			Output    json.RawMessage
			Intact    bool `json:"output_intact"`
			Failure   holdfast.Failure
			Calls     []holdfast.CallOutcome
			Truncated bool `json:"calls_truncated"`
		}
	}
	var session struct{ Role string }
	if err := a.inTurn(minimal(ctx), downloadTimeout, path("runs", runID), nil, &task); err != nil {
		return nil, err
	}
	if err := a.request(ctx, path("session"), nil, &session); err != nil || session.Role != "operator" {
		return nil, err
	}
	for _, run := range task.Runs {
		if run.RunID != runID {
			continue
		}
		for _, mark := range []string{`"[masked]"`, `"sealed with `, `"not shown: `} { // in place of a value
			if !run.Intact && bytes.Contains(run.Output, []byte(mark)) || status != "succeeded" && bytes.Contains(run.Failure.Raw, []byte(mark)) {
				return nil, nil
			}
		}
		return &Event{Type: "run." + status, RunID: runID, Output: run.Output, Failure: run.Failure, Calls: run.Calls, CallsTruncated: run.Truncated}, nil
	}
	return nil, nil
}
