package wire

import "encoding/json"

// Options are those of [handler.NAME] or [tool.NAME].
type Options = map[string]any

// Send passes a message to the pod. It must not block or call back into the sender.
type Send func(verb string, body any)

// Harness gives package holdfasttest the worker's side of the protocol without pipes.
type Harness interface {
	Task(name string) (Options, bool)
	Tool(name string) (Options, bool)
	// Start executes a run whose clock moves only with as_of.
	Start(context *Context, timeoutMS int64, send Send) Execution
	// Answer returns the reply to invoke or lookup.
	Answer(verb string, call *Call) (reply string, body json.RawMessage)
	// Check returns the divergence of a history, or nil.
	Check(context *Context) json.RawMessage
	// Rehearse is Check that also returns the function's output, and its events and messages in order.
	Rehearse(context *Context) (output json.RawMessage, sent []json.RawMessage, divergence json.RawMessage)
	// Scratch returns an empty *holdfast.App with the same middleware.
	Scratch() any
}

// Execution receives the pod's messages for one invocation.
type Execution interface {
	Deliver(news *News)
	Saved(drain bool)
	// HasCancelled reports whether the function has cancelled a step or child.
	HasCancelled() bool
	// Stop returns a channel that is closed once the function's goroutines have ended.
	Stop() <-chan struct{}
	// Stopped returns a channel that is closed once its steps have ended too. Call it after Stop.
	Stopped() <-chan struct{}
}

// Open returns the harness of a *holdfast.App. Package holdfast sets it.
var Open func(app any) Harness

// UnusedWork is the code of the divergence of a run whose unused work has failed or is unfinished.
const UnusedWork = "unused_work"
