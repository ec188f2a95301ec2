package state_test

import (
	"fmt"

	"github.com/leatlog/leat/state"
)

func ExampleBatch_PutBorrowed() {
	photo := make([]byte, 1000)

	var batch state.Batch
	batch.PutBorrowed([]byte("photo"), photo)
	batch.Put([]byte("name"), []byte("Ada"))
	for i := range batch.Len() {
		_, key, value := batch.Entry(i)
		fmt.Println(string(key), len(value))
	}
	fmt.Println("total", batch.Bytes())

	batch.Reset() // now photo may change
	// Output:
	// photo 1000
	// name 3
	// total 1012
}
