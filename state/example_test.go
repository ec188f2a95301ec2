package state_test

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
)

// Writes are applied to an engine in batches; reads see whole batches.
func Example() {
	engine, err := memory.New().Open(context.Background(), "0_0", state.Spec{Name: "counts"})
	if err != nil {
		panic(err)
	}
	defer engine.Close()

	var batch state.Batch
	batch.Put([]byte("apples"), []byte("3"))
	batch.Put([]byte("pears"), []byte("5"))
	batch.Delete([]byte("apples"))
	if err := engine.Apply(&batch); err != nil {
		panic(err)
	}
	err = engine.Scan(nil, nil, false, func(key, value []byte) bool {
		fmt.Printf("%s=%s\n", key, value)
		return true
	})
	fmt.Println(err)
	// Output:
	// pears=5
	// <nil>
}
