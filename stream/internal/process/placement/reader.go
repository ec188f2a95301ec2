package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// Reader checks the chunks of one feed. It belongs to the feed's goroutine.
type Reader struct {
	guard     *Guard
	partition client.Partition
	// group is nil if the topic belongs to none, or has only one partition.
	group *group
	// input identifies the topic that the feed reads, which may get replaced.
	input keys.Input
	// kept is the chunk that has yet to pass the check, or nil. keptBy is the view that has refused it.
	kept   *worker.Chunk
	keptBy *view

	// lookups is the group whose tables the records look up, or nil.
	lookups *group
	// uncleared is the part of a checked chunk that waits for its [clearance], or nil.
	uncleared *worker.Chunk
}

// Next returns the records of fetch that the task may see, or nil. It doesn't call fetch again until it has returned a whole chunk.
func (r *Reader) Next(fetch func() (*worker.Chunk, error)) (*worker.Chunk, error) {
	chunk := r.uncleared
	if chunk == nil {
		var err error
		chunk, err = r.nextChecked(fetch)
		if chunk == nil || err != nil || r.lookups == nil {
			return chunk, err
		}
	}
	chunk, r.uncleared = split(chunk, r.lookups.cleared(r.partition, chunk.Records))
	return chunk, nil
}

// split divides a chunk after n records. Either part can be nil.
func split(chunk *worker.Chunk, n int) (head, rest *worker.Chunk) {
	switch n {
	case len(chunk.Records):
		return chunk, nil
	case 0:
		return nil, chunk
	}
	head = new(*chunk)
	head.Records = chunk.Records[:n:n]
	head.Next = chunk.Records[n].Offset
	head.CaughtUp = false
	rest = &worker.Chunk{Records: chunk.Records[n:], Next: chunk.Next, LeaderEpoch: chunk.LeaderEpoch, CaughtUp: chunk.CaughtUp, Start: chunk.Start}
	return head, rest
}

// nextChecked returns the next chunk of fetch, or nil if that chunk has a stray or an unknown key.
func (r *Reader) nextChecked(fetch func() (*worker.Chunk, error)) (*worker.Chunk, error) {
	chunk := r.kept
	if chunk == nil {
		var err error
		if chunk, err = fetch(); chunk == nil || err != nil {
			return chunk, err
		}
		chunk.Records = r.guard.WithoutSkipped(r.partition, chunk.Records)
	}
	if r.group == nil {
		return chunk, nil
	}
	v := r.group.currentView()
	if r.kept != nil && v == r.keptBy {
		return nil, nil
	}
	r.kept = chunk
	r.keptBy = v
	found := v.check(r.partition, chunk.Records)
	switch {
	case found.stray != nil:
		r.group.stopAt(v, r.partition, found.stray)
		return nil, nil
	case found.unknown != nil:
		r.group.ask(r.partition.Topic, found.unknown)
		return nil, nil
	}
	r.kept = nil
	r.drop(chunk, found.skipped)
	r.group.fetched(r.input, r.partition, chunk.Next)
	return chunk, nil
}

// drop removes skipped strays from a chunk, and counts them.
func (r *Reader) drop(chunk *worker.Chunk, offsets []int64) {
	if len(offsets) == 0 {
		return
	}
	chunk.Records = slices.DeleteFunc(slices.Clone(chunk.Records), func(record plan.Record) bool {
		_, isSkipped := slices.BinarySearch(offsets, record.Offset)
		return isSkipped
	})
	operator := r.group.inputNamed(r.partition.Topic).Operator
	for _, offset := range offsets {
		err := fmt.Errorf("the record at %s@%d is in the wrong partition for its key, and `leat app skip` has allowed skipping it", r.partition, offset)
		r.guard.cfg.Monitor.Dropped(operator, plan.DropError, err)
	}
}

// Keeps reports whether the reader still needs the feed's last chunk.
func (r *Reader) Keeps() bool { return r.kept != nil || r.uncleared != nil }

// neededGroup returns the group that must work for the reader, or nil. A topic is in at most one group.
func (r *Reader) neededGroup() *group { return cmp.Or(r.group, r.lookups) }

// Close ends the reading.
func (r *Reader) Close() {
	if needed := r.neededGroup(); needed != nil {
		needed.close()
	}
}
