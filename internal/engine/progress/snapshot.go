package progress

import (
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
)

// Snapshot is what a cluster has said about the offsets of an app. It does not change once it is complete, so goroutines can
// share it.
//
// The committed offsets must be read before the ends. Then the results of all committed records lie before the ends of
// the next topics, and a record that is still under way lies between a committed offset and an end. The ends must not come from
// a leader that was replaced before those commits, see client.Client.Standing.
//
// The ends must be current, but a [Tracker] accepts an earlier commit for a task, provided that all of the task's partitions show
// that commit. The task then looks slow, and its newer output looks like an open transaction. Every proof has to allow for both
// anyway, so an outdated commit can delay results but can't change them.
type Snapshot struct {
	// Began is the wall time before the first request and Ended that after the last response, in milliseconds since the Unix epoch.
	Began, Ended int64
	// Topics has the partitions of each topic, by its full name.
	Topics map[string][]Partition
	// IDs has the topics that were asked for and exist. An id is zero if the brokers have none.
	IDs map[string][16]byte
	// Fed has an entry for each topic that a [plan.Feed] writes. All input that the other system had at this wall time is below
	// the topic's ends. The time is 0 if the feed is down or has never caught up, and it can be [FeedEnded].
	Fed map[string]int64
}

// Unknown is an offset that was not asked for, or whose partition has no leader or does not exist.
const Unknown = -1

// Partition is a partition in a [Snapshot].
type Partition struct {
	// Committed is the offset that the app has committed, or 0. Checkpoint was committed with it.
	Committed  int64
	Checkpoint checkpoint.Checkpoint
	// Unclaimed is set if the app has committed no offset at all, so that no task has begun to read the partition.
	Unclaimed bool
	// Processed is lower than Committed after a rescale, while new tasks still read their keys from this partition. See [checkpoint.Split].
	Processed int64
	// Calling is [checkpoint.Checkpoint.UnfinishedSince].
	Calling int64
	// Start is the first offset that the app would read without a commit. It is 0 unless the lag or an inspection needs it.
	Start int64
	// End is the end of the log, including the records of open transactions. Stable is the last stable offset, at which
	// the first open transaction begins. Both can be Unknown.
	End, Stable int64
	// Unread says what lies between Committed and End.
	Unread Content
	// Horizon is the event time from which a rebuild with a head start postpones records. It is 0 in all other apps.
	Horizon int64
}

// Content says what a range of offsets has.
type Content uint8

const (
	// Records means that there are records to process, or that the range was not inspected.
	Records Content = iota
	// OnlyMarkers means that there are at most transaction markers and aborted records.
	OnlyMarkers
	// Postponed means that there are records, which an app that drains leaves for its next run.
	Postponed
)

// Behind reports whether a running app has work left before an offset, which must not be after End.
func (p *Partition) Behind(offset int64) bool { return p.Committed < offset && p.Unread == Records }

// HasRecords reports whether the partition may have records that the app has not processed.
func (p *Partition) HasRecords() bool {
	return p.End == Unknown || (p.Committed < p.End && p.Unread == Records)
}

// Lag returns the number of offsets that the app has not committed. It includes those behind an open transaction, which it cannot read
// yet: their producers have been told that they are written.
func (p *Partition) Lag() int64 { return max(0, max(p.End, p.Stable)-max(p.Committed, p.Start)) }

// NewSnapshot returns a snapshot without partitions that begins and ends at a wall time.
func NewSnapshot(now int64) *Snapshot {
	return &Snapshot{Began: now, Ended: now, Topics: map[string][]Partition{}, IDs: map[string][16]byte{}}
}

// Add adds the next partition of a topic, and returns it for further offsets. Set the id of the topic first, if it is known.
func (s *Snapshot) Add(topic string, committed int64, saved checkpoint.Checkpoint, end int64) *Partition {
	partitions := s.Topics[topic]
	if id := s.IDs[topic]; id != [16]byte{} && saved.IsForOtherTopic(id) { // the topic was deleted and recreated
		committed = 0
		saved.Input.Split = checkpoint.Split{}
	}
	n := int32(len(partitions))
	for _, leg := range saved.Input.Split.Inherited(n) {
		ancestor := &partitions[leg.Partition(n)]
		ancestor.Processed = min(ancestor.Processed, leg.Next)
	}
	s.Topics[topic] = append(partitions, Partition{
		Committed: committed, Checkpoint: saved, Processed: committed, Calling: saved.UnfinishedSince(n),
		End: end, Stable: Unknown,
	})
	return &s.Topics[topic][n]
}

// Promised returns the watermarks that the writers of a topic have committed for it. Each task has committed them with an offset of one of
// the sources. A commit has only the offsets that have changed, so the newest one counts.
func (s *Snapshot) Promised(topic string, sources []string, writers int) []plan.Watermark {
	promised := slices.Repeat([]plan.Watermark{{Time: plan.NoTime}}, writers)
	commits := make([]int64, writers)
	for _, source := range sources {
		for i := range min(writers, len(s.Topics[source])) {
			if m := &s.Topics[source][i].Checkpoint; m.Task.Commits > commits[i] {
				if w, found := m.Task.Promises.For(topic); found {
					promised[i] = w
					commits[i] = m.Task.Commits
				}
			}
		}
	}
	return promised
}

// Ends returns the ends of the partitions of a topic.
func (s *Snapshot) Ends(topic string) []int64 {
	ends := make([]int64, len(s.Topics[topic]))
	for i, p := range s.Topics[topic] {
		ends[i] = p.End
	}
	return ends
}

// Exists reports whether a topic that was asked for exists.
func (s *Snapshot) Exists(topic string) bool {
	_, exists := s.IDs[topic]
	return exists
}

// Offline reports whether a topic exists, but the end of one of its partitions is Unknown.
func (s *Snapshot) Offline(topic string) bool {
	return s.Exists(topic) && slices.ContainsFunc(s.Topics[topic], func(p Partition) bool { return p.End == Unknown })
}

// Select returns the part of the snapshot with some topics, each with at least the given number of partitions. It keeps partitions of which
// the caller does not know yet, and returns an error if it lacks the end of one, because a proof that overlooks a partition is wrong.
func (s *Snapshot) Select(topics []string, partitions map[string]int32) (*Snapshot, error) {
	part := &Snapshot{Began: s.Began, Ended: s.Ended, Topics: make(map[string][]Partition, len(topics)), IDs: s.IDs, Fed: s.Fed}
	for _, topic := range topics {
		all := s.Topics[topic]
		n := int(partitions[topic])
		if s.Exists(topic) {
			n = max(n, len(all))
		}
		for i := range n {
			if i == len(all) || all[i].End == Unknown {
				return nil, fmt.Errorf("partition %d of topic %q does not exist or has no leader", i, topic)
			}
		}
		part.Topics[topic] = all[:n]
	}
	return part, nil
}

// Edit returns a copy of the snapshot, after change has been called for each partition of some topics.
func (s *Snapshot) Edit(topics []string, change func(topic string, partition int, p *Partition)) *Snapshot {
	edited := *s
	edited.Topics = maps.Clone(s.Topics)
	for _, topic := range topics {
		partitions := slices.Clone(s.Topics[topic])
		for i := range partitions {
			change(topic, i, &partitions[i])
		}
		edited.Topics[topic] = partitions
	}
	return &edited
}
