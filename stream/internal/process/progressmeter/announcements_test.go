package progressmeter

import (
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

func TestOtherProcessesHearOfCommitsThatTheEndsDoNotShow(t *testing.T) {
	sender, receiver := newAnnouncements(), newAnnouncements()
	p := client.Partition{Topic: "t", Partition: 1}
	for _, c := range []struct {
		name                  string
		number, offset, heard int64
	}{
		{"the first commit", 1, 5, 1},
		{"a commit of records", 2, 6, 1},
		{"a commit of a watermark", 3, 6, 3},
		{"a commit after the task was in another process", 7, 9, 7},
	} {
		sender.committed(p, checkpoint.Commit{Offset: c.offset, Checkpoint: checkpoint.Checkpoint{Task: checkpoint.Task{Commits: c.number}}})
		if text := sender.takeUnsent(); text != nil {
			if err := receiver.receive(text, map[string]int32{"t": 2}); err != nil {
				t.Fatal(err)
			}
		}
		if own, heard := sender.all()[p], receiver.all()[p]; own != c.number || heard != c.heard {
			t.Errorf("after %s, the sender knows commit %d and the receiver %d, want %d and %d", c.name, own, heard, c.number, c.heard)
		}
	}
}
