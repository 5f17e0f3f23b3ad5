package holdfasttest

import (
	"fmt"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/internal/jsonvalue"
)

// RequireApproval gives a configured tool the option approval = required.
func (r *Runner) RequireApproval(tool holdfast.AnyTool) { r.guarded[tool.Name()] = true }

// Approve lets a call be sent that waits for approval, or that a retry holds because it may repeat an effect.
func (t *task) Approve(call string) {
	t.pending(call).Approval = "approved"
	t.runner.settle()
}

// Deny fails a call that waits for approval.
func (t *task) Deny(call, reason string) {
	t.pending(call).refuse("denied", "approval_denied", reason)
	t.runner.settle()
}

func (t *task) pending(name string) *Call {
	call := t.Call(name)
	if call == nil || call.Approval != "pending" {
		panic(fmt.Sprintf("holdfasttest: the run has no call %q that waits for approval", name))
	}
	return call
}

func (r *Runner) requestApproval(call *Call) {
	if options, _ := r.app.Tool(call.Tool); options["approval"] == "required" || r.guarded[call.Tool] {
		call.Approval, call.approvalMS = "pending", never
		if timeout := number(options, "approval_timeout_ms", 0); timeout > 0 {
			call.approvalMS = r.nowMS + timeout
		}
	}
}

func (c *Call) refuse(approval, reason, detail string) {
	c.Approval, c.Status = approval, "failed_final"
	c.Result = jsonvalue.Must(holdfast.Failure{Reason: reason, Detail: detail})
}
