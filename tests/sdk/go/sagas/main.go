// The tasks of ../../apps/sagas.py in Go.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"holdfast.local/holdfast"
)

type (
	none = struct{}
	// Order is the request of every tool.
	Order struct{ ID string }
	// Payment is the result of charge.
	Payment struct{ ID string }
)

func (o Order) file(name string) string { return filepath.Join(os.Getenv("D"), o.ID+"."+name) }

func (o Order) fault(name string) bool {
	_, err := os.Stat(o.file(name))
	return err == nil
}

func (o Order) note(what string) (none, error) {
	file, err := os.OpenFile(o.file("effects"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return none{}, err
	}
	_, err = file.WriteString(what + "\n")
	return none{}, errors.Join(err, file.Close())
}

func (o Order) hold(name string) {
	for o.fault(name) {
		time.Sleep(20 * time.Millisecond)
	}
}

func (o Order) reserve(context.Context) (none, error) {
	_, err := o.note("reserve")
	if o.fault("crash") {
		os.Exit(1)
	}
	if !o.fault("hold") {
		return none{}, err
	}
	o.hold("hold")
	return o.note("reserved")
}

var (
	app = holdfast.NewApp()

	release, ship, apologize = tool("release"), tool("ship"), tool("apologize")
)

var charge = holdfast.NewTool(app, "charge", func(_ context.Context, _ *holdfast.Operation, o Order) (Payment, error) {
	_, err := o.send("charge")
	return Payment{"payment-" + o.ID}, err
})

func refundPayment(id string) (none, error) {
	return Order{strings.TrimPrefix(id, "payment-")}.send("refund")
}

var refund = holdfast.NewTool(app, "refund", func(_ context.Context, op *holdfast.Operation, _ none) (none, error) {
	var payment Payment
	if err := json.Unmarshal(op.Undone.Result, &payment); err != nil {
		return none{}, holdfast.Reject(err)
	}
	return refundPayment(payment.ID)
})

func (o Order) send(name string) (none, error) {
	if o.fault("refuse-" + name) {
		return none{}, holdfast.Reject(errors.New("refused"))
	}
	return o.note(name)
}

func tool(name string) *holdfast.Tool[Order, none] {
	return holdfast.NewTool(app, name, func(_ context.Context, _ *holdfast.Operation, o Order) (none, error) {
		return o.send(name)
	})
}

func order(ctx *holdfast.Context, _ none) (none, error) {
	o := Order{ctx.TaskID()}
	if _, err := holdfast.Step(ctx, "reserve", o.reserve, holdfast.StepOpts{Undo: holdfast.UndoWith(release, o)}); err != nil {
		return none{}, err
	}
	if _, err := holdfast.Call(ctx, "charge", charge, o, holdfast.CallOpts{Undo: holdfast.UndoWith(refund, none{})}); err != nil {
		return none{}, err
	}
	return holdfast.Call(ctx, "ship", ship, o)
}

func polite(ctx *holdfast.Context, _ none) (none, error) {
	if _, err := order(ctx, none{}); !errors.Is(err, holdfast.ErrCallFailed) {
		return none{}, err
	}
	if err := ctx.Rollback(); err != nil {
		return none{}, err
	}
	return holdfast.Call(ctx, "apologize", apologize, Order{ctx.TaskID()})
}

func parallel(ctx *holdfast.Context, _ none) (none, error) {
	o := Order{ctx.TaskID()}
	holdfast.StartStep(ctx, "reserve", o.reserve, holdfast.StepOpts{Undo: holdfast.UndoWith(release, o)})
	if o.fault("refuse-ship") {
		return holdfast.Call(ctx, "ship", ship, o)
	}
	return none{}, ctx.Rollback()
}

func manual(ctx *holdfast.Context, _ none) (_ none, err error) {
	o := Order{ctx.TaskID()}
	if _, err = holdfast.Step(ctx, "reserve", o.reserve); err != nil {
		return none{}, err
	}
	defer func() {
		if err != nil {
			_, _ = holdfast.Step(ctx, "release", func(context.Context) (none, error) {
				defer o.hold("hold-release")
				return o.note("release")
			})
		}
	}()
	return holdfast.Call(ctx, "ship", ship, o)
}

func cleanup(ctx *holdfast.Context, _ none) (none, error) {
	o := Order{ctx.TaskID()}
	if o.fault("effects") {
		return holdfast.Call(ctx, "ship", ship, o)
	}
	_, _ = holdfast.Call(ctx, "refund", apologize, o)
	return none{}, errors.New("transient")
}

var (
	unlock = holdfast.NewTool(app, "unlock", func(_ context.Context, op *holdfast.Operation, _ holdfast.Compensation[any, []string]) (none, error) {
		return Order{op.TaskID}.note("unlock")
	})
	lock = holdfast.NewTool(app, "lock", func(_ context.Context, op *holdfast.Operation, _ any) ([]string, error) {
		_, err := Order{op.TaskID}.note("lock")
		return nil, err
	}, holdfast.ToolOpts{Compensate: unlock})
)

func locked(ctx *holdfast.Context, _ none) (none, error) {
	if _, err := holdfast.Call(ctx, "lock", lock, nil); err != nil {
		return none{}, err
	}
	return holdfast.Call(ctx, "ship", ship, Order{ctx.TaskID()})
}

func bare(ctx *holdfast.Context, _ none) (none, error) {
	o := Order{ctx.TaskID()}
	if _, err := holdfast.Step(ctx, "reserve", o.reserve, holdfast.StepOpts{Undo: holdfast.UndoWith(lock, nil)}); err != nil {
		return none{}, err
	}
	return holdfast.Call(ctx, "ship", ship, o)
}

func drifting(ctx *holdfast.Context, _ none) (none, error) {
	o := Order{ctx.TaskID()}
	if o.fault("effects") {
		o.ID += "-b"
	}
	if _, err := holdfast.Step(ctx, "reserve", o.reserve, holdfast.StepOpts{Undo: holdfast.UndoWith(release, o)}); err != nil {
		return none{}, err
	}
	return holdfast.Call(ctx, "ship", ship, o)
}

func main() {
	holdfast.NewTask(app, "drifting", drifting)
	holdfast.NewTask(app, "bare", bare)
	holdfast.NewTask(app, "locked", locked, holdfast.TaskOpts{RollbackOn: "failure"})
	holdfast.NewTask(app, "order", order)
	holdfast.NewTask(app, "polite", polite)
	holdfast.NewTask(app, "parallel", parallel)
	holdfast.NewTask(app, "manual", manual)
	holdfast.NewTask(app, "cleanup", cleanup)
	app.Serve()
}
