// Package holdfastsentry reports the failures of an app to Sentry.
package holdfastsentry

import (
	"cmp"
	"context"
	"time"

	"github.com/getsentry/sentry-go"

	"holdfast.local/holdfast"
)

// Install sends the errors of [holdfast.App.OnError] through the client of [sentry.Init], and flushes it when the
// worker stops. Call it before the app serves, and before adding middleware.
//
// Each execution of a task, with its steps, and each tool call gets its own hub; see [sentry.GetHubFromContext].
func Install(app *holdfast.App) {
	app.Use(isolate)
	app.OnError(capture)
	app.OnStop(func(ctx context.Context) error {
		deadline, _ := ctx.Deadline()
		sentry.Flush(time.Until(deadline))
		return nil
	})
}

func isolate(ctx context.Context, _ *holdfast.Invocation, next func(context.Context) error) error {
	if sentry.HasHubOnContext(ctx) {
		return next(ctx)
	}
	hub := sentry.CurrentHub().Clone()
	hub.Scope().ClearBreadcrumbs()
	return next(sentry.SetHubOnContext(ctx, hub))
}

func capture(in *holdfast.Invocation, err error, failure holdfast.Failure) {
	hub, kind := cmp.Or(sentry.GetHubFromContext(in.Context()), sentry.CurrentHub()).Clone(), in.Kind
	if kind == "task" {
		kind = "handler"
	}
	scope := hub.Scope()
	scope.SetTags(map[string]string{
		"holdfast." + kind: in.Name, "holdfast.tenant_id": in.TenantID, "holdfast.task_id": in.TaskID, "holdfast.run_id": in.RunID,
	})
	if in.Operation != nil {
		scope.SetTag("holdfast.operation_id", in.Operation.ID)
	}
	scope.SetContext("holdfast", sentry.Context{"reason": failure.Reason, "traceback": failure.Traceback})
	// Sentry groups by stack trace, and would give every error the one of this goroutine.
	scope.SetFingerprint([]string{"{{ default }}", kind, in.Name})
	hub.CaptureException(err)
}
