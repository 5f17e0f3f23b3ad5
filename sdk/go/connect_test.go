package holdfast

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestATestDoesNotFindTheDevelopmentPod(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".holdfast", fstest.MapFS{"stack.json": {Data: []byte(`{"worker_socket": "pod"}`)}}); err != nil {
		t.Fatal(err)
	}
	for _, socket := range []string{"", "explicit"} {
		t.Setenv("HOLDFAST_WORKER_SOCKET", socket)
		if found := findSocket(); found != socket {
			t.Errorf("found %q", found)
		}
	}
}
