package holdfast

import (
	"runtime/debug"
	"testing"
)

func TestSentryWithoutAHookIsNoticed(t *testing.T) {
	app, linked := NewApp(), &debug.BuildInfo{Deps: []*debug.Module{{Path: "github.com/getsentry/sentry-go"}}}
	if !app.missesSentry(linked) || app.missesSentry(&debug.BuildInfo{}) {
		t.Error("wrong without a hook")
	}
	if app.OnError(func(*Invocation, error, Failure) {}); app.missesSentry(linked) {
		t.Error("wrong with a hook")
	}
}
