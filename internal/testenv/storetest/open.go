// Package storetest provides shared test helpers for stores: a model that is too simple to be wrong, and a randomized
// test that compares an engine with it.
package storetest

import (
	"context"
	"errors"
	"testing"

	"github.com/leatlog/leat/state"
)

// Spec is the store that [Open] opens.
var Spec = state.Spec{Name: "store"}

// Open opens [Spec] for task "0_0" and closes it at the end of the test.
func Open(t testing.TB, b state.Backend) state.Engine {
	t.Helper()
	return OpenTask(t, b, "0_0", Spec)
}

// OpenTask opens a store and closes it at the end of the test.
func OpenTask(t testing.TB, b state.Backend, task string, spec state.Spec) state.Engine {
	t.Helper()
	e, err := b.Open(context.Background(), task, spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil && !errors.Is(err, state.ErrClosed) {
			t.Error(err)
		}
	})
	return e
}
