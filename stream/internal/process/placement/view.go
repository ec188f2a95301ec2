package placement

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// keysAtOnce is how many unknown keys a chunk contributes to one note. It is enough to prove a hash with two partitions.
const keysAtOnce = 64

// view is what a group knew when it last read the plan topic. It is immutable.
type view struct {
	rule *keys.Rule
	// notes are those of all groups.
	notes []keys.Note
	skips plantopic.Skips
	// announced lists the strays that have been reported in the plan topic.
	announced []stray
	// checked has the offsets that earlier scans have reached, in any process.
	checked offsets
}

// stray is the position of a misplaced record.
type stray struct {
	partition client.Partition
	offset    int64
}

func newView(group keys.Group, notes []keys.Note, skips plantopic.Skips) *view {
	v := &view{rule: keys.NewRule(group, notes), notes: notes, skips: skips, checked: offsets{}}
	for _, note := range notes {
		if note.Stray != nil && note.Stray.Group.Equal(group) {
			v.announced = append(v.announced, stray{client.Partition{Topic: note.Topic, Partition: note.Stray.Partition}, note.Stray.Offset})
		}
		if note.Checked != nil && note.Checked.Group.Equal(group) {
			for n, next := range note.Checked.Offsets {
				v.checked[client.Partition{Topic: note.Topic, Partition: int32(n)}] = next
			}
		}
	}
	return v
}

// unknownKey is a key that the rule wants a note about. It is a copy, because a chunk's memory gets reused.
type unknownKey struct {
	key       string
	partition int32
}

// findings is the result of checking some records. They may be processed if there are neither unknown keys nor a stray.
type findings struct {
	unknown []unknownKey
	stray   *plan.Record
	// skipped has the offsets of the strays that `leat app skip` covers.
	skipped []int64
}

// check judges a partition's records, up to the first stray. Unknown keys before it come first, because one of them may be a
// stray too.
func (v *view) check(p client.Partition, records []plan.Record) (f findings) {
	rule := v.rule.For(p.Topic)
	if rule == nil { // the topic has been recreated with one partition
		return f
	}
	for i := range records {
		r := &records[i]
		switch verdict := rule.Judge(p.Partition, r); {
		case verdict == keys.Placed:
		case verdict == keys.Unknown:
			if key := (unknownKey{string(r.Key), p.Partition}); !slices.Contains(f.unknown, key) {
				f.unknown = append(f.unknown, key)
			}
			if len(f.unknown) == keysAtOnce {
				return f
			}
		case v.skips.Covers(p, r.Offset):
			f.skipped = append(f.skipped, r.Offset)
		case f.unknown != nil:
			return f
		default:
			return findings{stray: r}
		}
	}
	return f
}
