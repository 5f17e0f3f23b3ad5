package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"strconv"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
	"holdfast.local/holdfast/internal/names"
)

// RunInfo is a run, without its payloads.
type RunInfo struct {
	TaskID    string            `json:"task_id"`
	RunID     string            `json:"run_id"`
	Handler   string            `json:"handler"`
	Status    string            `json:"status"` // "pending", "running", "succeeded", "failed" or "cancelled"
	Labels    map[string]string `json:"labels"`
	CreatedAt time.Time         `json:"created_at"`
	EndedAt   time.Time         `json:"ended_at,omitzero"`
	Rollback  string            `json:"rollback,omitempty"` // "", "in_progress", "ended", "recovered" if it succeeded afterwards, or "child" if only a child task was rolled back
}

// Status returns the task's latest run, or [ErrTaskNotFound] if no pod has stored it within two seconds. It needs the API.
func (c *Client) Status(ctx context.Context, taskID string) (*RunInfo, error) {
	if err := names.ID("task ID", taskID); err != nil {
		return nil, err
	}
	for began := time.Now(); ; {
		run, err := c.api.latest(ctx, taskID)
		if !errors.Is(err, ErrTaskNotFound) || time.Since(began) > 2*time.Second {
			return run, err
		}
		if err := sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// ListOpts select runs. A zero field selects all.
type ListOpts struct {
	Status, Handler string
	Labels          []string // KEY=VALUE, or KEY for any value
	Since, Until    time.Time
	Limit           int   // default: 100
	RolledBack      *bool // only runs with, or without, a rollback
}

// List returns the tenant's runs, newest first. It needs the API.
func (c *Client) List(ctx context.Context, opts ...ListOpts) ([]RunInfo, error) {
	o := only(opts)
	query := url.Values{"status": {o.Status}, "handler": {o.Handler}, "label": o.Labels}
	for name, at := range map[string]time.Time{"since": o.Since, "until": o.Until} {
		if !at.IsZero() {
			query.Set(name, at.UTC().Format("2006-01-02T15:04:05.999999Z"))
		}
	}
	if o.RolledBack != nil {
		query.Set("rolled_back", strconv.FormatBool(*o.RolledBack))
	}
	return list[RunInfo](ctx, c.api, "runs", query, o.Limit)
}

// ScheduleOpts are the options of a schedule. A zero field has holdfast's default.
type ScheduleOpts struct {
	TimeZone    string `json:"time_zone,omitempty"`
	Missed      string `json:"missed,omitempty"`  // "keep", "latest", "all" or "skip"
	Overlap     string `json:"overlap,omitempty"` // "wait", "allow", "skip" or "queue"
	Priority    int    `json:"priority,omitempty"`
	MaxAttempts int    `json:"max_attempts,omitempty"`
	// Expire drops a firing that has not started after this long. Jitter delays each by up to this long.
	Expire, Jitter time.Duration `json:"-"`
}

// SetSchedule creates or replaces a schedule. It needs the API.
func SetSchedule[In, Out any](ctx context.Context, c *Client, name, cron string, task *holdfast.Task[In, Out], input In, opts ...ScheduleOpts) error {
	text, err := jsonvalue.EncodeObject("the input", input)
	if err != nil {
		return err
	}
	schedule := struct {
		Cron    string          `json:"cron"`
		Handler string          `json:"handler"`
		Input   json.RawMessage `json:"input"`
		ScheduleOpts
		ExpireMS int64 `json:"expire_ms,omitempty"`
		JitterMS int64 `json:"jitter_ms,omitempty"`
	}{cron, task.Name(), text, only(opts), only(opts).Expire.Milliseconds(), only(opts).Jitter.Milliseconds()}
	return c.changeSchedule(ctx, map[string]any{"schedule": schedule}, name)
}

// PauseSchedule stops a schedule from starting tasks. It needs the API.
func (c *Client) PauseSchedule(ctx context.Context, name string) error {
	return c.changeSchedule(ctx, map[string]any{}, name, "pause")
}

// ResumeSchedule undoes [Client.PauseSchedule].
func (c *Client) ResumeSchedule(ctx context.Context, name string) error {
	return c.changeSchedule(ctx, map[string]any{}, name, "resume")
}

// DeleteSchedule removes a schedule. It needs the API.
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	return c.changeSchedule(ctx, map[string]any{}, name, "delete")
}

const defaultReason = "SDK client"

func (c *Client) changeSchedule(ctx context.Context, body map[string]any, parts ...string) error {
	if c.api == nil {
		return ErrNoAPI
	}
	body["reason"] = defaultReason
	if err := names.ID("schedule name", parts[0]); err != nil {
		return err
	}
	return c.api.request(ctx, c.api.target(nil, append([]string{"schedules"}, parts...)...), body, new(struct{}))
}

// Schedules returns the tenant's schedules, with the fields of "holdfast schedule list --json". It needs the API.
func (c *Client) Schedules(ctx context.Context) ([]json.RawMessage, error) {
	if c.api == nil {
		return nil, ErrNoAPI
	}
	var page struct{ Items []json.RawMessage }
	err := c.api.request(ctx, c.api.target(nil, "schedules"), nil, &page)
	return page.Items, err
}
