package client

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"time"
)

// Approval is a call that waits for an operator's approval.
type Approval struct {
	OperationID   string          `json:"operation_id"`
	TaskID        string          `json:"task_id"`
	RunID         string          `json:"run_id"`
	StepID        string          `json:"step_id"`
	ToolName      string          `json:"tool_name"`
	Request       json.RawMessage `json:"request"` // null for a viewer
	RequestDigest string          `json:"request_digest"`
	RequestedAt   time.Time       `json:"requested_at"`
	ExpiresAt     time.Time       `json:"expires_at,omitzero"`
	// BudgetReason is budget_exceeded, budget_amount_invalid or budget_key_missing if the tool's budget did not admit
	// the call.
	BudgetReason string `json:"budget_reason,omitempty"`
	// Amount is what the call counts against its tool's budget. It is empty without a budget or a valid amount.
	Amount json.Number `json:"amount,omitempty"`
}

// ApprovalsOpts select approvals. A zero field selects all.
type ApprovalsOpts struct {
	TaskID string // with its child tasks
	Tool   string
	Limit  int // default: 100
}

// Approvals returns the tenant's pending approvals, oldest first. It needs the API.
func (c *Client) Approvals(ctx context.Context, opts ...ApprovalsOpts) ([]Approval, error) {
	o := only(opts)
	return list[Approval](ctx, c.api, "approvals", url.Values{"task": {o.TaskID}, "tool": {o.Tool}}, o.Limit)
}

// Approve lets a call be sent, if it has the request with this digest. The reason may be empty.
// A refusal is an [*APIError] with the status 404 or 409.
func (c *Client) Approve(ctx context.Context, operationID, requestDigest, reason string) error {
	return c.decide(ctx, "approve", operationID, requestDigest, cmp.Or(reason, defaultReason))
}

// Deny fails a call without sending it. The task receives the reason, which must not be empty.
func (c *Client) Deny(ctx context.Context, operationID, requestDigest, reason string) error {
	return c.decide(ctx, "deny", operationID, requestDigest, reason)
}

func (c *Client) decide(ctx context.Context, verb, operationID, requestDigest, reason string) error {
	if c.api == nil {
		return ErrNoAPI
	}
	body := map[string]string{"request_digest": requestDigest, "reason": reason}
	return c.api.request(ctx, path("operations", operationID, verb), body, new(struct{}))
}
