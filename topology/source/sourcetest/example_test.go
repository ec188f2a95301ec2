package sourcetest_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// greeting is a source with a single record.
type greeting struct{}

func (greeting) Read(_ context.Context, from []byte, out source.Output[string, string]) error {
	if from != nil {
		return nil
	}
	if err := out.Emit(source.Record[string, string]{Key: "ann", Value: "hello"}); err != nil {
		return err
	}
	return out.Checkpoint([]byte("done"))
}

// Read runs a source without a cluster, and returns the records and the position that the source has committed.
func Example() {
	state := sourcetest.Read(new(testing.T), greeting{}) // in a test, pass its t
	for _, r := range state.Records {
		fmt.Println(r.Key, r.Value)
	}
	fmt.Printf("position: %s\n", state.Position)
	// Output:
	// ann hello
	// position: done
}
