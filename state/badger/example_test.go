package badger_test

import (
	"context"
	"fmt"
	"os"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/badger"
)

// This example uses a store directly. An app creates its own backend in stream.Config.StateDir.
func Example() {
	dir, err := os.MkdirTemp("", "example-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	backend, err := badger.New(badger.Config{Dir: dir})
	if err != nil {
		panic(err)
	}
	defer backend.Close()
	store, err := backend.Open(context.Background(), "0_0", state.Spec{Name: "stock"})
	if err != nil {
		panic(err)
	}
	defer store.Close()

	var batch state.Batch
	batch.Put([]byte("pears"), []byte("5"))
	if err := store.Apply(&batch); err != nil {
		panic(err)
	}
	value, found, err := store.Get(nil, []byte("pears"))
	fmt.Println(string(value), found, err)
	// Output: 5 true <nil>
}
