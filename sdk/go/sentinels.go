// Error values that errors.Is finds in a recorded failure.

package holdfast

import (
	"fmt"
	"reflect"
	"slices"
	"sync"

	"holdfast.local/holdfast/internal/names"
)

var sentinels sync.Map // errors by name

// RegisterError lets [errors.Is] find target in the error of a step, call or child, and in a [TaskError]. A failure that
// wraps target is stored with name, so every worker and client must use the same name for it. It returns target:
//
//	var ErrSoldOut = holdfast.RegisterError("sold_out", errors.New("sold out"))
//
// Call it before any task runs. It panics if the name is invalid or stands for another error, or if target is not comparable.
func RegisterError(name string, target error) error {
	if err := names.Identifier("error name", name); err != nil {
		panic("holdfast: " + err.Error())
	}
	if target == nil || !reflect.ValueOf(target).Comparable() {
		panic(fmt.Sprintf("holdfast: the error %q must be a comparable value, such as one from errors.New", name))
	}
	if known, _ := sentinels.LoadOrStore(name, target); known != target {
		panic(fmt.Sprintf("holdfast: the error %q is registered twice", name))
	}
	return target
}

// registeredNames does not use errors.Is, which never returns from a cycle.
func registeredNames(chain []error) (found []string) {
	for name, target := range sentinels.Range {
		if slices.ContainsFunc(chain, func(err error) bool {
			matcher, ok := err.(interface{ Is(error) bool })
			return err == target || ok && matcher.Is(target.(error))
		}) {
			found = append(found, name.(string))
		}
	}
	slices.Sort(found)
	return found
}

func (f *Failure) wraps(target error) bool {
	return slices.ContainsFunc(f.Wraps, func(name string) bool {
		known, ok := sentinels.Load(name)
		return ok && known == target
	})
}
