// The tasks of ../app.py in Go: checkout charges a card itself, and fulfil follows events on Kafka.
package main

import (
	"errors"
	"fmt"
	"time"

	"holdfast.local/holdfast"
)

type Order struct {
	Card    string `json:"card"`
	Cents   int64  `json:"cents"`
	Country string `json:"country"`
}

type Receipt struct {
	Payment  string `json:"payment"`
	Shipment string `json:"shipment,omitempty"`
	Refund   string `json:"refund,omitempty"`
}

func checkout(ctx *holdfast.Context, order Order) (receipt Receipt, err error) {
	receipt.Payment, err = holdfast.Call(ctx, "charge", charge, Charge{order.Card, order.Cents})
	if err != nil {
		return receipt, err
	}
	receipt.Shipment, err = holdfast.Call(ctx, "ship", ship, Shipment{order.Country})
	if errors.Is(err, holdfast.ErrCallFailed) {
		receipt.Refund, err = holdfast.Call(ctx, "refund", refund, Refund{receipt.Payment})
	}
	return receipt, err
}

// Avro decimals arrive as strings, and both schemas have the same scale.
type OrderCreated struct {
	OrderID   string `json:"order_id"`
	PaymentID string `json:"payment_id"`
	Total     string `json:"total"`
	Country   string `json:"country"`
}

type PaymentSettled struct {
	Amount string `json:"amount"`
}

func fulfil(ctx *holdfast.Context, order OrderCreated) (string, error) {
	payment, err := holdfast.Event[PaymentSettled](ctx, "payment.settled", order.PaymentID, holdfast.Timeout(72*time.Hour))
	if err != nil {
		return "", err
	}
	if payment.Amount != order.Total {
		return fmt.Sprintf("not shipped: paid %s of %s", payment.Amount, order.Total), nil
	}
	shipment, err := holdfast.Call(ctx, "ship", ship, Shipment{order.Country})
	if err != nil {
		return "", err
	}
	shipped := map[string]string{"order_id": order.OrderID, "shipment": shipment, "paid": order.Total}
	return shipment, ctx.Publish("order.shipped", order.OrderID, shipped)
}

var app = holdfast.NewApp()

func main() {
	holdfast.NewTask(app, "checkout", checkout)
	holdfast.NewTask(app, "fulfil", fulfil)
	app.Serve()
}
