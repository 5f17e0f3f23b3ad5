// Passes failures to an error tracker.

package holdfast

import (
	"context"
	"errors"
	"runtime/debug"
	"slices"
)

// OnError adds a hook for error trackers; package holdfastsentry uses it. It is called on a new goroutine when a step,
// a task or a transactional tool has failed for good, and when a tool's error leaves a call unknown. A replay does not
// repeat it, and a crash may lose it.
func (a *App) OnError(hook func(invocation *Invocation, err error, failure Failure)) {
	a.onError = append(a.onError, hook)
}

// missesSentry reports whether the program contains Sentry, but no hook passes failures to it. This package cannot do
// that itself: Go has no optional imports, so every application would have to link Sentry.
func (a *App) missesSentry(build *debug.BuildInfo) bool {
	return len(a.onError) == 0 && slices.ContainsFunc(build.Deps, func(module *debug.Module) bool {
		return module.Path == "github.com/getsentry/sentry-go"
	})
}

// report does not block, so the caller may hold a run's lock.
func (a *App) report(invocation Invocation, v verdict) {
	if v.err == nil {
		v.err = errors.New(v.failure.Detail)
	}
	for _, hook := range a.onError {
		go guard(func() error {
			hook(&invocation, v.err, v.failure)
			return nil
		}, func(err error) {
			if err != nil {
				warn(context.Background(), "", "an OnError hook failed: %v", err)
			}
		})
	}
}
