package checkpoint

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
)

// NameSum is a checksum that stands for the name of a store, a topic or a cluster. Names are too long for a
// checkpoint, and positions in the topology would change with each deploy.
type NameSum uint32

// SumOf returns the checksum of a name. The checksum of the empty name is 0.
func SumOf(name string) NameSum { return NameSum(crc32.ChecksumIEEE([]byte(name))) }

// NameSet is a set of stores or topics. The empty set is nil.
type NameSet []NameSum

// SetOf returns a set containing the given names.
func SetOf(names []string) NameSet {
	var set NameSet
	for _, name := range names {
		set = append(set, SumOf(name))
	}
	slices.Sort(set)
	return set
}

// Union returns the names that are in either set.
func (s NameSet) Union(other NameSet) NameSet {
	union := slices.Concat(s, other)
	slices.Sort(union)
	return slices.Compact(union)
}

// Contains reports whether a name is in the set.
func (s NameSet) Contains(name string) bool { return slices.Contains(s, SumOf(name)) }

// Promises holds one watermark for each topic through which a task feeds other tasks or apps. It is nil if there is
// no such topic. Downstream tasks use the minimum over all of the topic's writers.
type Promises []Promise

// Promise says that a task will write no more records before a watermark, to any partition of a topic.
type Promise struct {
	_         struct{} `cbor:",toarray"`
	Topic     NameSum
	Watermark plan.Watermark
}

// With returns a copy with one more promise. topic is a full name.
func (p Promises) With(topic string, w plan.Watermark) Promises {
	return append(slices.Clip(p), Promise{Topic: SumOf(topic), Watermark: w})
}

// replaceDue returns a copy whose last entry is the only one with the given name.
func (p Promises) replaceDue(name string, due int64) Promises {
	others := slices.DeleteFunc(slices.Clone(p), func(entry Promise) bool { return entry.Topic == SumOf(name) })
	return others.With(name, plan.Watermark{Due: due})
}

// For returns a topic's watermark. If there is none, it returns false and a watermark that promises nothing.
func (p Promises) For(topic string) (plan.Watermark, bool) {
	sum := SumOf(topic)
	for _, promise := range p {
		if promise.Topic == sum {
			return promise.Watermark, true
		}
	}
	return plan.Watermark{Time: plan.NoTime}, false
}

// Firm is the name of an entry in [Promises], and can't be a topic's. It exists only while the task's watermark for some
// topic has passed an idle partition. The entry's Time is the least firm watermark among such topics.
const Firm = "@firm"

// FirmAt returns the firm watermark that goes with the time of one of the task's watermarks.
func (p Promises) FirmAt(watermark int64) int64 {
	if entry, found := p.For(Firm); found {
		return min(watermark, entry.Time)
	}
	return watermark
}

// ClosedWindows has an entry for each of a task's stores that has closed a window.
type ClosedWindows []ClosedWindow

// ClosedWindow is the end of the last window that a store has closed.
type ClosedWindow struct {
	_     struct{} `cbor:",toarray"`
	Store NameSum
	End   int64 `unit:"time"`
}

// Of returns the end of a store's last closed window, or plan.NoTime.
func (c ClosedWindows) Of(store string) int64 {
	sum := SumOf(store)
	for _, entry := range c {
		if entry.Store == sum {
			return entry.End
		}
	}
	return plan.NoTime
}

// ChangelogEnds records how far a task had written its changelogs at a commit. A broker that reports an earlier end
// is missing committed state, so the task's next owner won't restore from it.
type ChangelogEnds []ChangelogEnd

// ChangelogEnd is the offset after the last committed record of a changelog partition.
type ChangelogEnd struct {
	_ struct{} `cbor:",toarray"`
	// Log is a checksum of the topic's name and ID, and the partition. The entry therefore never matches a copied or
	// recreated topic, or a partition that a rescale has added. It includes the cluster only if the topic has no ID,
	// because it must still match after the cluster was restored from a backup.
	Log NameSum
	End int64 `unit:"number"`
}

func changelogSum(topic string, partition int32, id state.LogID) NameSum {
	return SumOf(fmt.Sprintf("%s %d %s %s", topic, partition, id.Cluster, id.Topic[:]))
}

// lastingPart returns as much of an ID as is needed to identify a topic.
func lastingPart(id state.LogID) state.LogID {
	if id.Topic != [16]byte{} {
		id.Cluster = ""
	}
	return id
}

// With returns a copy with one more end.
func (e ChangelogEnds) With(topic string, partition int32, id state.LogID, end int64) ChangelogEnds {
	return append(slices.Clip(e), ChangelogEnd{Log: changelogSum(topic, partition, lastingPart(id)), End: end})
}

// Of returns the end of a changelog partition, or 0 if it is unknown.
func (e ChangelogEnds) Of(topic string, partition int32, id state.LogID) int64 {
	sum := changelogSum(topic, partition, lastingPart(id))
	// Leat 0.1 always included the cluster. Leat 0.2 leaves such a sum in place for as long as the task commits nothing.
	olderSum := changelogSum(topic, partition, id)
	for _, entry := range e {
		if entry.Log == sum || entry.Log == olderSum {
			return entry.End
		}
	}
	return 0
}
