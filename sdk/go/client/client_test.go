package client

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestATestDoesNotFindTheDevelopmentStack(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".holdfast", fstest.MapFS{"stack.json": {Data: []byte(`{"bootstrap": "127.0.0.1:1"}`)}}); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOLDFAST_KAFKA_BOOTSTRAP_SERVERS", "")
	if err := new(Config).complete(); err == nil || !strings.Contains(err.Error(), "a test does not use") {
		t.Errorf("without an address: %v", err)
	}
	t.Setenv("HOLDFAST_KAFKA_BOOTSTRAP_SERVERS", "127.0.0.1:2")
	if err := new(Config).complete(); err != nil {
		t.Errorf("with an address: %v", err)
	}
}
