package holdfast

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"

	"holdfast.local/holdfast/internal/goroutine"
	"holdfast.local/holdfast/internal/jsonvalue"
)

const maxLogCharacters = 80_000 // of a text or traceback; with escapes, both fit the pod's limit of 1 MiB

// origin is the task, step or tool on whose behalf a goroutine or context acts.
type origin struct {
	invocation *Invocation
	step       string
	run        *run     // of a task or step
	branch     *branch  // of a task's goroutine
	attempt    *attempt // of a step
	own        bool     // the SDK is logging, perhaps with the run's lock held
}

type originKey struct{}

var origins sync.Map // by goroutine ID

// goroutineID is the only way to notice that a Context is used from a goroutine that the SDK does not schedule.
func goroutineID() uint64 { return goroutine.ID() }

func (o *origin) attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

func (o *origin) adoptGoroutine() (release func()) {
	id := goroutineID()
	origins.Store(id, o)
	return func() { origins.Delete(id) }
}

func goroutineOrigin() *origin {
	found, _ := origins.Load(goroutineID())
	from, _ := found.(*origin)
	return from
}

// originOf prefers the goroutine, because a step's closure may log with the task's Context.
func originOf(ctx context.Context) *origin {
	from, _ := ctx.Value(originKey{}).(*origin)
	if from == nil || !from.own {
		if running := goroutineOrigin(); running != nil {
			return running
		}
	}
	return from
}

// InvocationFrom returns the task, step, tool or lookup that received ctx, or nil.
func InvocationFrom(ctx context.Context) *Invocation {
	if from, ok := ctx.Value(originKey{}).(*origin); ok {
		return from.invocation
	}
	return nil
}

func (o *origin) repeats() bool {
	return o != nil && !o.own && o.invocation.Kind == "task" && o.run.repeating()
}

func (o *origin) attrs() (attrs []slog.Attr) {
	if o == nil {
		return nil
	}
	in := o.invocation
	attrs = append(attrs, slog.String("tenant_id", in.TenantID), slog.String("task_id", in.TaskID), slog.String("run_id", in.RunID))
	if o.step != "" {
		attrs = append(attrs, slog.String("step", o.step))
	}
	if in.Operation != nil {
		attrs = append(attrs, slog.String("operation_id", in.Operation.ID))
	}
	if len(in.Traceparent) >= 35 {
		attrs = append(attrs, slog.String("trace_id", in.Traceparent[3:35]))
	}
	return attrs
}

// warn logs a message of the SDK's own, also during a replay.
func warn(ctx context.Context, traceback, format string, args ...any) {
	if found, ok := ctx.Value(originKey{}).(*origin); ok { // a middleware may have replaced the context
		from := *found
		from.own = true
		ctx = from.attach(ctx)
	}
	attrs := []slog.Attr{slog.String("logger", "holdfast")}
	if traceback != "" {
		attrs = append(attrs, slog.String("traceback", traceback))
	}
	slog.LogAttrs(ctx, slog.LevelWarn, fmt.Sprintf(format, args...), attrs...)
}

// LogHandler adds tenant_id, task_id, run_id, step, operation_id and trace_id to the records of tasks, steps and
// tools, and drops those that a replay repeats. Use it if you replace the default logger; otherwise [App.Serve]
// installs a handler that does the same and passes the records to the pod.
func LogHandler(next slog.Handler) slog.Handler { return originHandler{next} }

type originHandler struct{ slog.Handler }

func (h originHandler) Handle(ctx context.Context, record slog.Record) error {
	from := originOf(ctx)
	if from.repeats() {
		return nil
	}
	record = record.Clone()
	record.AddAttrs(from.attrs()...)
	return h.Handler.Handle(ctx, record)
}

func (h originHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return originHandler{h.Handler.WithAttrs(attrs)}
}

func (h originHandler) WithGroup(name string) slog.Handler {
	return originHandler{h.Handler.WithGroup(name)}
}

// podHandler writes the records that become worker.output events. Attributes follow the message as KEY=VALUE.
type podHandler struct {
	standard slog.Handler // for its level, which slog.SetLogLoggerLevel sets
	group    string
	attrs    string
}

// installLogger keeps a default logger that the application has chosen.
func installLogger() {
	if standard := slog.Default().Handler(); fmt.Sprintf("%T", standard) == "*slog.defaultHandler" {
		slog.SetDefault(slog.New(podHandler{standard: standard}))
	}
}

func (h podHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.standard.Enabled(ctx, level)
}

func (h podHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, attr := range attrs {
		h.attrs += formatAttr(h.group, attr)
	}
	return h
}

func (h podHandler) WithGroup(name string) slog.Handler {
	h.group += name + "."
	return h
}

func (h podHandler) Handle(ctx context.Context, record slog.Record) error {
	from := originOf(ctx)
	if from.repeats() {
		return nil
	}
	fields := map[string]string{"level": "info", "text": record.Message + h.attrs} // the logger's level has let it pass
	if record.Level >= slog.LevelError {
		fields["level"] = "error"
	} else if record.Level >= slog.LevelWarn {
		fields["level"] = "warn"
	}
	for _, attr := range from.attrs() {
		fields[attr.Key] = attr.Value.String()
	}
	for attr := range record.Attrs {
		if h.group == "" && (attr.Key == "logger" || attr.Key == "traceback") {
			fields[attr.Key] = attr.Value.String()
		} else {
			fields["text"] += formatAttr(h.group, attr)
		}
	}
	for name, text := range fields {
		if extra := len(text) - maxLogCharacters; extra > 0 {
			text = fmt.Sprintf("%s[%d bytes omitted]%s", text[:maxLogCharacters/2], extra, text[maxLogCharacters/2+extra:])
		}
		fields[name] = strings.ReplaceAll(text, "\x00", "\ufffd")
	}
	_, err := fmt.Fprintf(os.Stderr, "\x1e%s\n", jsonvalue.Must(fields))
	return err
}

func formatAttr(group string, attr slog.Attr) (text string) {
	value := attr.Value.Resolve()
	if value.Kind() == slog.KindGroup {
		if attr.Key != "" {
			group += attr.Key + "."
		}
		for _, member := range value.Group() {
			text += formatAttr(group, member)
		}
		return text
	}
	if attr.Equal(slog.Attr{}) {
		return ""
	}
	if text = value.String(); text == "" || strings.ContainsAny(text, " =\"\n") {
		text = strconv.Quote(text)
	}
	return " " + group + attr.Key + "=" + text
}
