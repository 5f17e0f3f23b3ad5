// The Kafka records of signals and keyed events in the test runner.

package holdfast_test

import (
	"testing"

	hf "holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

func TestSignalsCarryTheirRecords(t *testing.T) {
	app := hf.NewApp()
	task := hf.NewTask(app, "task", func(ctx *hf.Context, _ none) (string, error) {
		signal, err := hf.Receive[int](ctx, "s")
		if err != nil {
			return "", err
		}
		event, err := hf.ReceiveEvent[int](ctx, "e", "k")
		if err != nil {
			return "", err
		}
		return signal.Record.Type + event.Record.Key, nil
	})
	runner := newRunner(app)
	run := holdfasttest.Start(runner, task, none{})
	run.SignalWithRecord("s", 1, &hf.KafkaRecord{Type: "a"})
	runner.SendEventWithRecord("e", "k", 2, &hf.KafkaRecord{Key: "b"})
	if got, err := run.Result(); got != "ab" {
		t.Errorf("got %q, %v", got, err)
	}
}
