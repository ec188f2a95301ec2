package statetest_test

import (
	"testing"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/state/statetest"
)

// Call Run from a test, and return your own backend in place of the in-memory one.
func Example() {
	var t *testing.T // the test function's argument

	statetest.Run(t, func(*testing.T) state.Backend { return memory.New() })
}
