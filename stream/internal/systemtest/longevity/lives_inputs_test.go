package longevity

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
)

// fence brings all input partitions to the same event time, and waits until the app has got there. The model then knows
// which records and windows belong to the running program.
func (l *life) fence() {
	l.holdsInput = true
	l.produce(l.feed.Fence())
	l.awaitFence()
	l.holdsInput = false
}

func (l *life) awaitFence() {
	l.settle()
	l.awaitResults(l.feed.SoFar(l.program))
}

// facts reads from the cluster what the model needs to predict a deploy.
func (l *life) facts() generate.Facts {
	facts := l.feed.Facts(func(source int) []generate.Stored { return l.read(l.topic(source), nil) })
	manifest := l.manifest()
	facts.PreviousIsGone = l.handover == "" || lastHandover(manifest) != l.handover
	facts.IsRestored = l.isRestored
	facts.Unfinished = unfinishedSteps(manifest)
	return facts
}

func (l *life) discardDeadLetters() {
	discard := func(topic string) {
		_, err := admin.Redrive(l.t.Context(), l.config("discard", newLine(0)), topic, admin.RedriveOptions{Discard: true})
		l.must(err)
	}
	for id, s := range l.program.Program {
		if s.Fails {
			discard(l.topic(id))
		}
	}
	if topic := l.prefix + generate.Malformed; slices.Contains(l.granted, "write "+topic) { // unless all sources skip such records
		discard(topic)
	}
}

// loseInput lets retention or compaction remove processed records from an input. It leaves the app at a fence.
func (l *life) loseInput() {
	sources := l.sources()
	id := sources[l.IntN(len(sources))]
	l.mixed = true
	l.write()
	switch {
	case slices.Contains(l.feed.Compacted(), id), l.whole.Program[id].LoadFirst:
		l.fence()
	case l.truncated || l.oneIn(2):
		l.truncate(id, l.Int64N(3))
	default:
		l.compact(id)
	}
}

// truncate deletes halves/2 of each partition's records, but at least the first record.
func (l *life) truncate(source int, halves int64) {
	l.fence()
	ends := l.ends(l.topic(source))
	before := map[client.Partition]int64{}
	for _, r := range l.read(l.topic(source), nil) {
		p := client.Partition{Topic: l.topic(source), Partition: r.Partition}
		if before[p] == 0 || r.Offset < ends[p]*halves/2 {
			before[p] = r.Offset + 1
		}
	}
	l.say("the records before %v are deleted", before)
	l.must(l.client.DeleteRecords(l.t.Context(), before))
	l.truncated = true
	l.note("input: truncated")
}

// compact lets the broker's cleaner run once. If it kept running, it could remove records that the app hasn't read.
func (l *life) compact(source int) {
	const never = "1000000000000000"
	topic := l.topic(source)
	configure := func(settings map[string]string) {
		l.must(l.client.AlterConfigs(l.t.Context(), client.TopicResource(topic), settings))
		l.await("the topic has its new settings", func() bool {
			configs, err := l.client.TopicConfigs(l.t.Context(), topic)
			return err == nil && configs[topic]["min.compaction.lag.ms"].Value == settings["min.compaction.lag.ms"]
		})
	}
	l.produce(l.feed.Ties())
	l.feed.Compact(source)
	configure(map[string]string{"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0", "min.compaction.lag.ms": never})
	replaced := l.ends(topic) // the second fence replaces the records of the first
	l.produce(l.feed.Fence())
	l.fence()
	l.openTransaction(topic, l.feed.Partitions(source))() // its present timestamps close the active segments
	configure(map[string]string{"min.compaction.lag.ms": "0"})
	l.await("the cleaner has compacted "+topic, func() bool {
		return !slices.ContainsFunc(l.read(topic, nil), func(r generate.Stored) bool {
			return r.Offset == replaced[client.Partition{Topic: topic, Partition: r.Partition}]
		})
	})
	configure(map[string]string{"segment.ms": keepsAll["segment.ms"], "min.compaction.lag.ms": never})
	l.say("topic %s is compacted", topic)
	l.note("input: compacted")
}
