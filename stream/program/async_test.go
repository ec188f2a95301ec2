package program_test

import (
	"context"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
)

// The offset of a record is committed before its call returns, but the program must not end then.
func TestFilterWaitsForCalls(t *testing.T) {
	t.Parallel()
	top := topology.New()
	fromStdin(top).MapValuesAsync("lengths", func(_ context.Context, r *topology.Record[string, string]) (int64, error) {
		time.Sleep(500 * time.Millisecond)
		return int64(len(r.Value)), nil
	}).To(counts)
	if out, err := run(t, "four", top, nil); out != " 4\n" || err != nil {
		t.Errorf("printed %q, %v", out, err)
	}
}
