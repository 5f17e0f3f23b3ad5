// Package holdfast runs ordinary Go functions as durable tasks.
//
// A task function records its work through a [Context]. After a crash it is replayed from the top, on any pod, with the
// recorded results. Side effects are tools: they go through a ledger that never guesses an outcome.
//
//	var app = holdfast.NewApp()
//
//	var Greet = holdfast.NewTask(app, "greet", func(ctx *holdfast.Context, person Person) (string, error) {
//		number, err := holdfast.Step(ctx, "draw", func(context.Context) (int, error) { return rand.IntN(100), nil })
//		if err != nil {
//			return "", err
//		}
//		ctx.Sleep(2 * time.Second)
//		return fmt.Sprintf("Hello %s, your number is %d", person.Name, number), nil
//	})
//
//	func main() { app.Serve() }
//
// Run the program with "holdfast up .". Package client submits tasks, and package holdfasttest runs them in unit tests.
//
// # Rules for task functions
//
// A replay must start the same work in the same order:
//
//   - Put I/O, clocks and randomness in a [Step], and anything that must not happen twice in a [Tool].
//   - Sort a map's keys before you start work for each of them.
//   - Use [Go], [All] and [Race] instead of the go statement, channels and select. Do not hold a lock across a wait.
//   - Return values from a step instead of assigning outer variables: a recorded step does not execute on replay.
//   - A run that leaves memory ends with [runtime.Goexit], so its deferred functions execute each time.
//     They stop at their first use of the Context, and start nothing during a panic.
//   - If you undo work in response to an error, also in a deferred function, return a final error such as [Fail].
//     After any other error the function is replayed, and must reach that work again.
//
// A task that never uses its Context for these is a plain job, and may do anything.
//
// # Values
//
// Inputs and results pass through encoding/json, also on the first execution. A value that would arrive changed is
// refused with the name of its field: for example NaN, a string that is not UTF-8, or an unexported field that is set.
// A [time.Time] keeps its instant and offset. A value in an interface arrives as JSON, with numbers as [json.Number].
// If the type of an input, signal payload or tool request has the method Validate() error, it is called after decoding.
//
// Functions that end with options take at most one.
package holdfast
