package holdfast

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"syscall"
	"time"

	"holdfast.local/holdfast/internal/jsonvalue"
)

const (
	maxCauses = 100 // errors can form a cycle
	maxWaitMS = 365 * 86_400_000
	maxDelay  = 366 * 24 * time.Hour // before another attempt
)

// crashError is a panic or runtime.Goexit in the application's code.
type crashError struct{ text, stack string }

func (e *crashError) Error() string { return e.text }

// guard calls fn and then done, also if fn panics or exits the goroutine.
func guard(fn func() error, done func(error)) {
	var err error
	returned := false
	defer func() {
		switch value := recover(); {
		case returned:
		case value == errInsideStep:
			err = errInsideStep
		case value != nil:
			err = &crashError{fmt.Sprint("panic: ", value), stack()}
		default:
			err = errGoexit
		}
		done(err)
	}()
	err = fn()
	returned = true
}

var errGoexit = &crashError{text: "the function called runtime.Goexit"}

// stack returns the application's frames.
func stack() string {
	var text strings.Builder
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
	own := reflect.TypeFor[App]().PkgPath() + "."
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if !strings.HasPrefix(frame.Function, own) && !strings.HasPrefix(frame.Function, "runtime.") {
			fmt.Fprintf(&text, "%s\n\t%s:%d\n", frame.Function, frame.File, frame.Line)
		}
	}
	return text.String()
}

// location stands in for a traceback, which a returned error does not have.
func location(function any) string {
	if value := reflect.ValueOf(function); value.Kind() == reflect.Func {
		if found := runtime.FuncForPC(value.Pointer()); found != nil {
			file, line := found.FileLine(found.Entry())
			return fmt.Sprintf("%s\n\t%s:%d\n", found.Name(), file, line)
		}
	}
	return ""
}

// verdict is what an error of a task or step means.
type verdict struct {
	err          error // nil for a timeout
	failure      Failure
	final        bool
	delayMS      *int64 // chosen by the error
	incompatible bool   // another build may accept the input or signal
	cause        *node  // the failed action that the error wraps
}

// causes returns err and the errors that it wraps, outermost first.
func causes(err error) (all []error) {
	for next := []error{err}; len(next) > 0 && len(all) < maxCauses; {
		err, next = next[0], next[1:]
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			next = append(next, joined.Unwrap()...)
		} else if err != nil {
			next = append(next, errors.Unwrap(err))
		}
		if err != nil {
			all = append(all, err)
		}
	}
	return all
}

// classify calls the application's error methods, so the caller must not hold the run's lock. It never panics.
func classify(err error, function any) (v verdict) {
	v.err = err
	v.failure = Failure{Reason: "exception", Detail: storable(fmt.Sprint(err), 1000), Traceback: location(function)}
	if value := reflect.ValueOf(err); value.Kind() == reflect.Pointer && value.IsNil() {
		v.failure.Detail = fmt.Sprintf("a nil %T was returned as a non-nil error", err)
	}
	defer func() { _ = recover() }() // such as a nil pointer in an error; what is known so far is enough
	decided := false                 // the outermost of the SDK's errors counts
	for _, wrapped := range causes(err) {
		if v.failure.Code == nil {
			v.failure.Code = code(wrapped)
		}
		switch e := wrapped.(type) {
		case *ActionError:
			if v.cause == nil {
				v.cause = e.action
			}
			if !decided {
				decided = true
				v.takeAction(e)
			}
		case *FailError:
			if !decided {
				decided, v.final, v.incompatible = true, true, e.incompatible
				v.failure.Reason = storable(cmp.Or(e.Reason, "failed"), 200)
				v.failure.setData(e.Data)
			}
		case *RetryAfterError:
			if !decided {
				delay := milliseconds(e.Delay)
				if decided, v.delayMS = true, &delay; e.Delay > maxDelay {
					v.final, v.delayMS, v.failure.Reason = true, nil, reasonInvalidUse
					v.failure.Detail += " (the delay of RetryAfter exceeds 366 days)"
				}
			}
		case *crashError:
			v.failure.Type, v.failure.Traceback = "panic", cmp.Or(storable(e.stack, 3400), v.failure.Traceback)
		default:
			if v.failure.Type == "" && v.cause == nil {
				v.failure.Type = typeName(e)
			}
		}
	}
	v.failure.Wraps = registeredNames(causes(err))
	return v
}

func (v *verdict) takeAction(e *ActionError) {
	v.final, v.incompatible = true, e.kind == ErrInvalidSignal
	v.failure.Reason, v.failure.Step, v.failure.Cause = message(e.kind, "failed"), storable(e.Name, 1100), e.Failure.Raw
	if e.kind == ErrStepFailed && e.Failure.Reason == "timeout" && e.Failure.Type == timeoutType {
		v.failure.Reason = "timeout"
	}
	if cause, ok := jsonvalue.Parse(e.Failure.Raw).(map[string]any); ok && e.Failure.Traceback != "" {
		delete(cause, "traceback")
		v.failure.Cause, v.failure.Traceback = jsonvalue.Write(cause), e.Failure.Traceback
	}
}

// setData keeps the failure even if its data cannot be stored, and says so.
func (f *Failure) setData(data any) {
	if data == nil {
		return
	}
	var err error
	if f.Data, err = jsonvalue.Encode("its data", data); err != nil {
		f.Detail += storable(fmt.Sprintf(" (%v)", err), 500)
	}
}

// typeName returns "" for the standard library's anonymous errors.
func typeName(err error) string {
	name := fmt.Sprintf("%T", err)
	if strings.HasPrefix(name, "*errors.") || strings.HasPrefix(name, "*fmt.") {
		return ""
	}
	return name
}

func code(err error) any {
	switch e := err.(type) {
	case syscall.Errno:
		return int(e)
	case interface{ SQLState() string }:
		return storable(e.SQLState(), 100)
	case interface{ ErrorCode() string }:
		return storable(e.ErrorCode(), 100)
	case interface{ StatusCode() int }:
		return e.StatusCode()
	}
	return nil
}

var unstorable = strings.NewReplacer("\x00", "?", "\ufdd0", "?")

// storable shortens a message to limit characters and replaces those that PostgreSQL refuses.
func storable(text string, limit int) string {
	return unstorable.Replace(strings.ToValidUTF8(fmt.Sprintf("%.*s", limit, text), "?"))
}

func parseFailure(text string) (failure Failure) {
	if json.Unmarshal([]byte(text), &failure) != nil {
		return Failure{Detail: text}
	}
	return failure
}
