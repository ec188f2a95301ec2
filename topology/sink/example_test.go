package sink_test

import (
	"context"
	"fmt"
	"sync"

	"github.com/leatlog/leat/topology/sink"
)

// ledger is a target that adds up amounts. Its mutex stands in for a database transaction.
type ledger struct {
	mu        sync.Mutex
	total     int64
	positions map[sink.Partition]int64
}

func (l *ledger) Position(_ context.Context, p sink.Partition) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.positions[p], nil
}

func (l *ledger) Write(_ context.Context, b sink.Batch[string, int64]) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.positions[b.Partition] != b.From {
		return sink.ErrFenced
	}
	for _, r := range b.Records {
		l.total += r.Value
	}
	l.positions[b.Partition] = b.To
	return nil
}

// A target stores its position together with the records, so a batch that is delivered twice counts only once. In a real
// program, you pass the target to ToSink, and the app calls Write.
func Example() {
	target := &ledger{positions: map[sink.Partition]int64{}}
	batch := sink.Batch[string, int64]{From: 0, To: 1, Records: []sink.Record[string, int64]{{Key: "ann", Value: 30}}}
	for range 2 {
		err := target.Write(context.Background(), batch)
		fmt.Println("accepted:", err == nil, "total:", target.total)
	}
	// Output:
	// accepted: true total: 30
	// accepted: false total: 30
}
