// Tests that need no servers.

package main

import (
	"context"
	"slices"
	"testing"

	"holdfast.local/holdfast"
	"holdfast.local/holdfast/holdfasttest"
)

// docs/guides/testing.md

func TestOnboardingSendsTwoEmails(t *testing.T) {
	var sent []string
	runner := holdfasttest.NewRunner(app)
	holdfasttest.Replace(runner, SendEmail, func(_ context.Context, _ *holdfast.Operation, email Email) (any, error) {
		sent = append(sent, email.Subject)
		return nil, nil
	})
	_, err := holdfasttest.Start(runner, Onboard, User{"ada@example.com"}).Result()
	if err != nil || !slices.Equal(sent, []string{"Welcome", "Tips"}) {
		t.Fatal(sent, err)
	}
}

func TestACheckPassesOrExpires(t *testing.T) {
	run := holdfasttest.Start(holdfasttest.NewRunner(app), Verify, struct{}{})
	run.Signal("checked", "passed")
	if status, err := run.Result(); status != "passed" {
		t.Fatal(status, err)
	}
	if status, err := holdfasttest.Start(holdfasttest.NewRunner(app), Verify, struct{}{}).Result(); status != "expired" {
		t.Fatal(status, err)
	}
}
