// Package goroutine identifies goroutines.
package goroutine

import (
	"bytes"
	"runtime"
	"strconv"
)

// ID returns the number of the calling goroutine, which is never reused.
func ID() uint64 {
	var buffer [40]byte
	header := bytes.TrimPrefix(buffer[:runtime.Stack(buffer[:], false)], []byte("goroutine "))
	digits, _, _ := bytes.Cut(header, []byte(" "))
	id, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		panic("holdfast: this version of Go prints stacks in an unknown format")
	}
	return id
}
