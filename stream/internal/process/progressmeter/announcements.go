package progressmeter

import (
	"encoding/json"
	"maps"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// announcements collects the commits that incremental snapshots would otherwise miss (see plantopic.Series). It is
// safe for concurrent use.
//
// An incremental snapshot rereads a task's offsets if the task had unprocessed records, which catches most commits.
// But a task also commits when its watermark moves or a timer fires. Those commits have to be announced.
type announcements struct {
	// due is signaled when an entry is added to unsent.
	due chan struct{}

	mu sync.Mutex
	// own has this process's last commit for each partition.
	own map[client.Partition]ownCommit
	// latest has the last announced commit number from any process. unsent has the ones that other processes don't know yet.
	latest map[client.Partition]int64
	unsent announcement
}

type ownCommit struct{ offset, number int64 }

// announcement has commit numbers by topic and partition. It travels between processes as JSON.
type announcement map[string]map[int32]int64

func newAnnouncements() *announcements {
	return &announcements{
		due: make(chan struct{}, 1), own: map[client.Partition]ownCommit{}, latest: map[client.Partition]int64{}, unsent: announcement{},
	}
}

// committed records one of this process's commits, and queues an announcement if one is needed.
func (a *announcements) committed(p client.Partition, commit checkpoint.Commit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	number := commit.Checkpoint.Task.Commits
	previous, known := a.own[p]
	a.own[p] = ownCommit{commit.Offset, number}
	a.latest[p] = number
	follows := known && previous.number == number-1 // otherwise, another process may have moved the offset in between
	movedOffset := follows && previous.offset < commit.Offset
	leavesUnprocessed := commit.Checkpoint.Input.ReadUntil() > commit.Offset
	if movedOffset || leavesUnprocessed {
		return // no announcement needed: the task had unprocessed records, so it will be reread
	}
	if a.unsent[p.Topic] == nil {
		a.unsent[p.Topic] = map[int32]int64{}
	}
	a.unsent[p.Topic][p.Partition] = number
	wake.Up(a.due)
}

// takeUnsent returns the encoded announcement for the other processes, or nil if there is nothing new.
func (a *announcements) takeUnsent() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.unsent) == 0 {
		return nil
	}
	text, _ := json.Marshal(a.unsent) // can't fail: it contains only strings and numbers
	clear(a.unsent)
	return text
}

// receive takes another process's announcement. counts has the partition counts of the app's topics.
func (a *announcements) receive(text []byte, counts map[string]int32) error {
	var received announcement
	if err := json.Unmarshal(text, &received); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for topic, commits := range received {
		for partition, number := range commits {
			if partition >= 0 && partition < counts[topic] {
				a.latest[client.Partition{Topic: topic, Partition: partition}] = number
			}
		}
	}
	return nil
}

func (a *announcements) all() map[client.Partition]int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.latest)
}
