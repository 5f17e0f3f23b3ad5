package holdfastsentry_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/getsentry/sentry-go"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfastsentry"
	"holdfast.local/holdfast/holdfasttest"
)

func TestEachFinalFailureIsReportedOnce(t *testing.T) {
	events := make(chan *sentry.Event, 100)
	if err := sentry.Init(sentry.ClientOptions{Transport: &sentry.MockTransport{}, BeforeSend: func(event *sentry.Event, _ *sentry.EventHint) *sentry.Event {
		events <- event
		return nil
	}}); err != nil {
		t.Fatal(err)
	}
	app := hf.NewApp()
	holdfastsentry.Install(app)
	tool := hf.NewTool(app, "pay", func(context.Context, *hf.Operation, int) (int, error) { return 0, errors.New("reset") })
	task := hf.NewTask(app, "order", func(ctx *hf.Context, in struct{ Where string }) (int, error) {
		sentry.GetHubFromContext(ctx).Scope().SetUser(sentry.User{ID: in.Where})
		switch in.Where {
		case "step":
			return hf.Step(ctx, "read", func(context.Context) (int, error) { return 0, errors.New("gone") })
		case "tool":
			return hf.Call(ctx, "pay", tool, 1)
		}
		panic("bug")
	})
	var got []string
	for _, where := range []string{"step", "handler", "tool"} {
		_, _ = holdfasttest.Start(holdfasttest.NewRunner(app), task, struct{ Where string }{where}).Result()
		event := <-events
		got = append(got, event.User.ID+": "+event.Tags["holdfast."+where]+" "+event.Exception[0].Value)
	}
	if !slices.Equal(got, []string{"step: read gone", "handler: order panic: bug", ": pay reset"}) || len(events) > 0 {
		t.Error(got, len(events))
	}
}
