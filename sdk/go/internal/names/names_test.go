// Tests of generated IDs.

package names

import (
	"fmt"
	"regexp"
	"testing"
	"time"
)

func TestGeneratedIDsBeginWithTheTime(t *testing.T) {
	now := func() string { return fmt.Sprintf("%012x", time.Now().UnixMilli()) }
	before, id, after := now(), UUID(), now()
	form := regexp.MustCompile(`^\w{8}-\w{4}-7\w{3}-[89ab]\w{3}-\w{12}$`)
	if at := id[:8] + id[9:13]; !form.MatchString(id) || at < before || at > after || id == UUID() {
		t.Errorf("got %s between %s and %s", id, before, after)
	}
}
