package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"holdfast.local/holdfast"
)

type Charge struct {
	Card  string `json:"card"`
	Cents int64  `json:"cents"`
}

type Shipment struct {
	Country string `json:"country"`
}

type Refund struct {
	Payment string `json:"payment"`
}

var (
	// The shop answers a repeated key with its first response, even if that was a refusal.
	shopOpts = holdfast.ToolOpts{Capability: holdfast.IdempotencyKey, Retention: 23 * time.Hour, ReplaysErrors: true}

	charge = holdfast.NewTool(app, "charge", post[Charge]("/charges"), shopOpts)
	ship   = holdfast.NewTool(app, "ship", post[Shipment]("/shipments"), shopOpts)
	refund = holdfast.NewTool(app, "refund", post[Refund]("/refunds"), shopOpts)

	shopURL    = cmp.Or(os.Getenv("SHOP_URL"), "http://127.0.0.1:8701")
	shopClient = &http.Client{Timeout: 10 * time.Second}
)

// post returns a tool function. After an ordinary error the outcome is unknown, so holdfast repeats it with the same key.
func post[Req any](path string) holdfast.ToolFunc[Req, string] {
	return func(ctx context.Context, op *holdfast.Operation, body Req) (string, error) {
		text, err := json.Marshal(body)
		if err != nil {
			return "", holdfast.Reject(err)
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, shopURL+path, bytes.NewReader(text))
		if err != nil {
			return "", holdfast.NotSent(err)
		}
		request.Header.Set("Idempotency-Key", op.Key)
		response, err := shopClient.Do(request)
		if err != nil {
			return "", err
		}
		defer response.Body.Close()
		var answer struct{ ID, Error string }
		if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
			return "", err
		}
		switch response.StatusCode {
		case http.StatusOK:
			return answer.ID, nil
		case http.StatusUnprocessableEntity:
			return "", &holdfast.RejectedError{Err: errors.New(answer.Error), Replayed: true}
		}
		return "", fmt.Errorf("the shop answered %s", response.Status)
	}
}
