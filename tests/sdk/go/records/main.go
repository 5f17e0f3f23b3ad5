// The tasks of records.py in Go.
package main

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"holdfast.local/holdfast"
)

var app = holdfast.NewApp()

type Payment struct {
	Account string `json:"account"`
	Cents   int64  `json:"cents"`
}

var Book = holdfast.NewTask(app, "book", func(ctx *holdfast.Context, payment Payment) (int64, error) {
	if record := ctx.Record(); record != nil && record.Type == "shop.Refunded" {
		return -payment.Cents, nil
	}
	return payment.Cents, nil
})

type Layout struct {
	Format string `json:"format"`
}

var Report = holdfast.NewTask(app, "report", func(ctx *holdfast.Context, input Layout) (string, error) {
	return ctx.TaskID() + "." + input.Format, nil
}, holdfast.TaskOpts{Schedule: "0 9 * * mon-fri", ScheduleName: "weekday-sales", ScheduleTimeZone: "Europe/Berlin", ScheduleInput: Layout{"pdf"}})

var _ = holdfast.NewTask(app, "renamed", func(*holdfast.Context, struct{}) (string, error) {
	return "", nil
}, holdfast.TaskOpts{Schedule: "0 0 29 2 *", ScheduleName: "leap-day", ScheduleRenamedFrom: "former"})

type row struct {
	Total json.Number `json:"total"`
	At    time.Time   `json:"at"`
	Day   string      `json:"day"`
	Clock string      `json:"clock"`
	Blob  []byte      `json:"blob"`
	Big   int64       `json:"big"`
	Ratio float32     `json:"ratio"`
	ID    string      `json:"id"`
}

type every struct {
	Decimals map[string]json.Number      `json:"decimals"`
	Instants map[string]time.Time        `json:"instants"`
	Locals   map[string]string           `json:"locals"`
	Days     map[string]string           `json:"days"`
	Clocks   map[string]string           `json:"clocks"`
	Blobs    map[string][]byte           `json:"blobs"`
	Longs    map[string]int64            `json:"longs"`
	Doubles  map[string]float64          `json:"doubles"`
	Flags    map[string]bool             `json:"flags"`
	IDs      map[string]string           `json:"ids"`
	Texts    map[string]*string          `json:"texts"`
	Lists    map[string][]int64          `json:"lists"`
	Maps     map[string]map[string]int64 `json:"maps"`
}

func text(value any) string {
	switch v := value.(type) {
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case []byte:
		return hex.EncodeToString(v)
	case *string:
		if v == nil {
			return "null"
		}
		return *v
	}
	return fmt.Sprint(value)
}

func main() {
	holdfast.NewTask(app, "describe", func(ctx *holdfast.Context, _ struct{}) ([]any, error) {
		_, err := holdfast.Signal[any](ctx, "go")
		r := ctx.Record()
		return []any{
			r.Topic, r.Partition, r.Offset, r.Timestamp.UnixMilli(), r.Key, hex.EncodeToString(r.KeyBytes), r.Header("x"),
			hex.EncodeToString(r.Headers[0].Value), r.Headers[1].Value == nil, r.Type, r.CloudEvent["id"], r.Tombstone,
		}, err
	})
	holdfast.NewTask(app, "account", func(ctx *holdfast.Context, _ any) (seen []string, _ error) {
		note := func(q *holdfast.Request[any], err error) {
			if err != nil || q.Record == nil {
				seen = append(seen, "none")
			} else {
				seen = append(seen, q.Record.Type+" "+q.Record.Key+" "+q.Record.Header("x"))
			}
		}
		for range 3 {
			note(holdfast.Receive[any](ctx, "entry"))
		}
		note(holdfast.ReceiveEvent[any](ctx, "settled", "k"))
		note(holdfast.Receive[any](ctx, "go"))
		return seen, nil
	})
	holdfast.NewTask(app, "typed", func(_ *holdfast.Context, r row) ([]string, error) {
		return strings.Fields(fmt.Sprintln(r.Total, r.At.UnixMilli(), r.Day, r.Clock, hex.EncodeToString(r.Blob), r.Big, r.Ratio, r.ID)), nil
	})
	holdfast.NewTask(app, "every", func(_ *holdfast.Context, input every) (map[string]string, error) {
		groups, texts := reflect.ValueOf(input), map[string]string{}
		for i := range groups.NumField() {
			for it := groups.Field(i).MapRange(); it.Next(); {
				texts[it.Key().String()] = text(it.Value().Interface())
			}
		}
		return texts, nil
	})
	app.Serve()
}
