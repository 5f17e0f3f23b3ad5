package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

type Order struct {
	ID    string `json:"id"`
	Cents int64  `json:"cents"`
}

// A worker's main function ends with app.Serve(). The examples use the test runner instead.
func Example() {
	app := holdfast.NewApp()
	charge := holdfast.NewTool(app, "charge", func(_ context.Context, op *holdfast.Operation, order Order) (string, error) {
		fmt.Println("charging", order.Cents) // pass op.Key to the provider
		return "payment-1", nil
	}, holdfast.ToolOpts{Capability: holdfast.IdempotencyKey, Retention: 23 * time.Hour})

	checkout := holdfast.NewTask(app, "checkout", func(ctx *holdfast.Context, order Order) (string, error) {
		payment, err := holdfast.Call(ctx, "pay", charge, order)
		if err != nil {
			return "", err
		}
		ctx.Sleep(14 * 24 * time.Hour)
		return payment, nil
	})

	fmt.Println(holdfasttest.Start(holdfasttest.NewRunner(app), checkout, Order{"o-1", 1999}).Result())
	// Output:
	// charging 1999
	// payment-1 <nil>
}

func ExampleStep() {
	app := holdfast.NewApp()
	task := holdfast.NewTask(app, "price", func(ctx *holdfast.Context, _ struct{}) (string, error) {
		_, err := holdfast.Step(ctx, "quote", func(context.Context) (int, error) {
			return 0, &holdfast.FailError{Err: errors.New("no such product"), Reason: "unknown_product"}
		})
		if failed := (*holdfast.ActionError)(nil); errors.As(err, &failed) {
			return failed.Name + ": " + failed.Failure.Reason, nil
		}
		return "quoted", err
	})

	fmt.Println(holdfasttest.Start(holdfasttest.NewRunner(app), task, struct{}{}).Result())
	// Output: quote: unknown_product <nil>
}

func ExampleSignal() {
	app := holdfast.NewApp()
	task := holdfast.NewTask(app, "approve", func(ctx *holdfast.Context, _ struct{}) (string, error) {
		by, err := holdfast.Signal[string](ctx, "approved", holdfast.Timeout(time.Hour))
		if errors.Is(err, holdfast.ErrSignalTimeout) {
			return "nobody", nil
		}
		return by, err
	})

	runner := holdfasttest.NewRunner(app)
	answered, ignored := holdfasttest.Start(runner, task, struct{}{}), holdfasttest.Start(runner, task, struct{}{})
	answered.Signal("approved", "Ada")
	fmt.Println(answered.Result())
	fmt.Println(ignored.Result())
	// Output:
	// Ada <nil>
	// nobody <nil>
}

// An unknown outcome is never an error. To escalate, race the call against a timer.
func ExampleRace() {
	app := holdfast.NewApp()
	pay := holdfast.NewTool(app, "pay", func(context.Context, *holdfast.Operation, Order) (string, error) {
		return "", holdfast.Accepted("transfer-7")
	})
	task := holdfast.NewTask(app, "payout", func(ctx *holdfast.Context, order Order) (string, error) {
		payment := holdfast.StartCall(ctx, "pay", pay, order)
		if winner, _ := holdfast.Race(ctx, payment, ctx.StartSleep(time.Hour)); winner == 1 {
			if err := ctx.Emit("payout.slow", order); err != nil {
				return "", err
			}
		}
		return payment.Wait()
	})

	runner := holdfasttest.NewRunner(app)
	run := holdfasttest.Start(runner, task, Order{"o-1", 500})
	runner.Advance(2 * time.Hour)
	fmt.Println(run.Events()[0].Type, run.Call("pay").Status)
	run.Resolve("pay", "paid")
	fmt.Println(run.Result())
	// Output:
	// payout.slow unknown
	// paid <nil>
}

func ExampleGo() {
	app := holdfast.NewApp()
	double := holdfast.NewTask(app, "double", func(_ *holdfast.Context, order Order) (int64, error) { return 2 * order.Cents, nil })
	task := holdfast.NewTask(app, "all", func(ctx *holdfast.Context, _ struct{}) ([]int64, error) {
		var branches []*holdfast.Future[int64]
		for _, order := range []Order{{"a", 1}, {"b", 2}} {
			branches = append(branches, holdfast.Go(ctx, func() (int64, error) {
				ctx.Sleep(time.Minute)
				return holdfast.Child(ctx, "double:"+order.ID, double, order)
			}))
		}
		return holdfast.Collect(ctx, branches)
	})

	fmt.Println(holdfasttest.Start(holdfasttest.NewRunner(app), task, struct{}{}).Result())
	// Output: [2 4] <nil>
}

func ExampleTool_WithLookup() {
	app := holdfast.NewApp()
	tickets := map[string]int{}
	create := holdfast.NewTool(app, "create", func(_ context.Context, op *holdfast.Operation, title string) (int, error) {
		tickets[op.Key] = len(tickets) + 1
		return tickets[op.Key], nil
	}, holdfast.ToolOpts{Capability: holdfast.Query}).WithLookup(func(_ context.Context, op *holdfast.Operation, _ string) (int, error) {
		if number, ok := tickets[op.Key]; ok {
			return number, nil
		}
		return 0, holdfast.ErrAbsent
	})
	task := holdfast.NewTask(app, "report", func(ctx *holdfast.Context, _ struct{}) (int, error) {
		return holdfast.Call(ctx, "ticket", create, "The printer is on fire")
	})

	runner := holdfasttest.NewRunner(app)
	runner.LoseResponse("ticket")
	run := holdfasttest.Start(runner, task, struct{}{})
	number, err := run.Result()
	fmt.Println(number, err, run.Call("ticket").Executions)
	// Output: 1 <nil> 1
}
