package cli

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// lastRecords returns, for each partition, the offset at which its last records begin. n is negative, as on the
// command line: -10 selects the last ten records.
func lastRecords(ctx context.Context, cl *client.Client, n int64, starts, ends map[client.Partition]int64, committed bool) (map[client.Partition]int64, error) {
	var (
		wait   sync.WaitGroup
		mu     sync.Mutex
		begin  = make(map[client.Partition]int64)
		failed []error
	)
	for p := range starts {
		wait.Go(func() {
			at, err := firstOfLast(-max(n, starts[p]-ends[p]), starts[p], ends[p], func(from, to int64, each func(offset int64) error) error {
				return cl.ReadRange(ctx, p, from, to, committed, func(r *plan.Record) error { return each(r.Offset) })
			})
			mu.Lock()
			defer mu.Unlock()
			begin[p] = at
			failed = append(failed, err)
		})
	}
	wait.Wait()
	return begin, errors.Join(failed...)
}

// nextStep is the minimum number of offsets that firstOfLast scans in its second step, roughly one fetch's worth.
const nextStep = 1000

// firstOfLast returns the offset at which the last n records between start and end begin, or start if there are fewer
// than n. The read function must report the offset of every record in the range it is given, and stop
// without an error when its callback returns io.EOF.
//
// The answer isn't simply end-n, because transaction markers, aborted records and compacted records also take up
// offsets. firstOfLast therefore counts records, reading backward from the end in growing steps. If there are no
// gaps, one step is enough.
func firstOfLast(n, start, end int64, read func(from, to int64, each func(offset int64) error) error) (int64, error) {
	from := end
	for step := n; from > start; step = max(4*step, nextStep) {
		to := from
		from = max(start, to-step)
		var found int64
		if err := read(from, to, func(int64) error { found++; return nil }); err != nil {
			return 0, err
		}
		if found < n {
			n -= found
			continue
		}
		extra := found - n
		if extra == 0 {
			return from, nil
		}
		err := read(from, to, func(offset int64) error {
			if extra == 0 {
				from = offset
				return io.EOF
			}
			extra--
			return nil
		})
		return from, err
	}
	return start, nil
}
