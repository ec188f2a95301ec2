package memory_test

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
)

// This example uses a store directly. To keep all of an app's state in memory, assign the backend to stream.Config.Stores.
func Example() {
	backend := memory.New()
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
