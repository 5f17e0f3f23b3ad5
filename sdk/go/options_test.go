package holdfast

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"holdfast.local/holdfast/internal/wire"
)

func TestAnOptionThatIsOnByDefaultCanBeTurnedOff(t *testing.T) {
	got := declare(ToolOpts{HoldOnFailure: new(false), Retention: time.Second}, nil)
	if want := (wire.Options{"hold_on_failure": false, "retention_ms": int64(1000)}); !maps.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestTheLastDefaultsAreDeclaredWithAndWithoutTheSetting(t *testing.T) {
	for _, app := range []*App{NewApp(), NewApp(AppOpts{Defaults: "0.7"})} {
		NewTask(app, "task", func(*Context, struct{}) (int, error) { return 0, nil })
		NewTool(app, "tool", func(context.Context, *Operation, int) (int, error) { return 0, nil })
		if hello, err := app.hello("test"); err != nil || bytes.Count(hello, []byte(`"defaults":"0.7"`)) != 2 {
			t.Errorf("got %s, %v", hello, err)
		}
	}
}

func TestEarlierDefaultsAreRefused(t *testing.T) {
	defer func() {
		if message := fmt.Sprint(recover()); !strings.Contains(message, `"0.5" is no longer supported; follow "Upgrading to 0.10.0"`) {
			t.Error(message)
		}
	}()
	NewApp(AppOpts{Defaults: "0.5"})
}
