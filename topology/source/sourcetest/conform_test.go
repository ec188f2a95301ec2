package sourcetest

import (
	"cmp"
	"context"
	"testing"

	"github.com/leatlog/leat/topology/source"
)

// queue has the numbers 0 to 2, and forgets those that are acknowledged.
type queue struct {
	acknowledged byte
	bug          string
}

func (q *queue) Read(_ context.Context, from []byte, out source.Output[string, byte]) error {
	next := q.acknowledged
	if from != nil && q.bug != "ignores its position" {
		next = max(next, from[0])
	}
	for ; next < 3; next++ {
		switch q.bug {
		case "acknowledges before the commit":
			q.acknowledged = next + 1
		case "checkpoints before the record":
			if err := out.Checkpoint([]byte{next + 1}); err != nil {
				return err
			}
		}
		if err := cmp.Or(out.Emit(source.Record[string, byte]{Value: next}), out.Checkpoint([]byte{next + 1})); err != nil {
			return err
		}
	}
	return nil
}

func (q *queue) Confirm(_ context.Context, position []byte) error {
	q.acknowledged = position[0]
	return nil
}

func queueCase(bug string) Case[string, byte] {
	q := &queue{bug: bug}
	return Case[string, byte]{
		New:  func() source.Source[string, byte] { return q },
		Want: []source.Record[string, byte]{{Value: 0}, {Value: 1}, {Value: 2}},
	}
}

func TestConformAcceptsACorrectSource(t *testing.T) {
	Conform(t, func(*testing.T) Case[string, byte] { return queueCase("") })
}

func TestConformFindsBugsThatOnlyACrashShows(t *testing.T) {
	for _, bug := range []string{"ignores its position", "acknowledges before the commit", "checkpoints before the record"} {
		if got := Read(t, queueCase(bug).New()).Records; len(got) != 3 {
			t.Errorf("without a crash, a source that %s emits %v", bug, got)
		}
		var err error
		for step, reached := 1, true; reached; step++ {
			reached, err = queueCase(bug).crashAt(t, step)
		}
		if err == nil {
			t.Errorf("a source that %s passes", bug)
		}
	}
}
