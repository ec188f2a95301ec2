package cli

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
)

// findHeads finds the first parts of transactions that the truncation has cut in two.
//
// Suppose that a transaction has records at the offsets 8 and 9 and its commit marker at 10, and that the leader's log
// ended after 8. The cluster may then have aborted record 8, although the producer's commit was confirmed. That record
// isn't in the truncated directory, but it is still in this broker's replica.
func (t *truncatedLog) findHeads() error {
	if t.wholeLog || len(t.firstOutcome) == 0 {
		return nil
	}
	replica := filepath.Join(t.dir, "..", "..", "..", filepath.Base(t.dir))
	open := map[int64][]record.Batch{} // by producer
	err := eachBatch(replica, func(b record.Batch) error {
		producer := b.ProducerID()
		switch {
		case b.BaseOffset() >= t.first:
			return io.EOF
		case b.IsControl():
			delete(open, producer)
		case b.IsTransactional() && t.firstOutcome[producer]:
			open[producer] = append(open[producer], bytes.Clone(b))
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		t.headsUnknown = true
		return nil
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for _, batches := range open {
		for _, b := range batches {
			t.heads = append(t.heads, b)
			t.headRecords += int64(b.Count())
		}
	}
	slices.SortFunc(t.heads, func(a, b record.Batch) int { return cmp.Compare(a.BaseOffset(), b.BaseOffset()) })
	return nil
}
