//go:build linux

package main

import (
	"encoding/binary"
	"slices"
	"strings"
)

// checkCopied compares a topic with its copy, partition by partition, and reports missing, duplicated and reordered
// records.
func checkCopied(v *violations, log contents, from, to string) {
	for _, p := range log.of(from) {
		copied := log[topicPartition{to, p.partition}]
		type record struct {
			key, value string
			time       int64
		}
		missing := map[record]int{}
		for _, e := range log[p] {
			missing[record{e.key, e.value, e.time}]++
		}
		for _, e := range copied {
			missing[record{e.key, e.value, e.time}]--
		}
		alike := true
		for _, e := range append(log[p][:len(log[p]):len(log[p])], copied...) {
			r := record{e.key, e.value, e.time}
			switch n := missing[r]; {
			case n > 0:
				v.add("%s: %q (key %q) is missing in %s (%d times)", p, e.value, e.key, to, n)
			case n < 0:
				v.add("%s: %q (key %q) is duplicated in %s (%d times)", p, e.value, e.key, to, -n)
			default:
				continue
			}
			// Clear the count, so that each record is reported only once.
			alike = false
			missing[r] = 0
		}
		for i := 0; alike && i < len(copied); i++ {
			if e := log[p][i]; e.key != copied[i].key || e.value != copied[i].value {
				v.add("%s: reordered in %s: %q is in the place of %q", p, to, copied[i].value, e.value)
				break
			}
		}
	}
}

// windowSize is the size of the app's windows in milliseconds.
const windowSize = 5000

// countWords computes the expected word counts for a topic, in total and per window. Each record's word is the text
// after the first space in its value.
func countWords(log contents, topic string) (words, windows map[string]int64) {
	words, windows = map[string]int64{}, map[string]int64{}
	for _, p := range log.of(topic) {
		for _, e := range log[p] {
			_, word, _ := strings.Cut(e.value, " ")
			words[word]++
			windows[string(binary.BigEndian.AppendUint64([]byte(word), uint64(e.time-e.time%windowSize)))]++
		}
	}
	return words, windows
}

// count returns the count at the end of a value, or -1.
func (e entry) count() int64 {
	if len(e.value) < 8 {
		return -1
	}
	return int64(binary.BigEndian.Uint64([]byte(e.value[len(e.value)-8:])))
}

// checkCounts reports wrong final counts, and updates that fail to increase a count. These appear if a record is
// processed twice or a store is rolled back.
func checkCounts(v *violations, log contents, topic string, want map[string]int64) {
	last := map[string]int64{}
	for _, p := range log.of(topic) {
		for _, e := range log[p] {
			if n := e.count(); n <= last[e.key] {
				v.add("%s, offset %d: the count of %q went from %d to %d", p, e.offset, e.key, last[e.key], n)
			}
			last[e.key] = e.count()
		}
	}
	compareCounts(v, topic, last, want)
}

// checkReplay replays a changelog from the start and reports keys whose count is wrong. It skips the app's
// bookkeeping rows, whose keys aren't words.
func checkReplay(v *violations, log contents, changelog string, want map[string]int64) {
	table := map[string]int64{}
	for _, p := range log.of(changelog) {
		for _, e := range log[p] {
			switch {
			case !strings.HasPrefix(e.key, "word"):
			case e.value == "":
				delete(table, e.key)
			default:
				table[e.key] = e.count()
			}
		}
	}
	compareCounts(v, changelog, table, want)
}

func compareCounts(v *violations, topic string, got, want map[string]int64) {
	for _, key := range sortedKeys(want) {
		if got[key] != want[key] {
			v.add("%s: the last count of %q is %d instead of %d", topic, key, got[key], want[key])
		}
	}
	for _, key := range sortedKeys(got) {
		if _, ok := want[key]; !ok {
			v.add("%s: %q was counted, but no client wrote it", topic, key)
		}
	}
}

// checkProgress reports committed offsets that moved backward. It returns the group's last offset for each partition.
func checkProgress(v *violations, ops []operation, group string) map[topicPartition]int64 {
	last := map[topicPartition]int64{}
	for _, op := range ops {
		if op.Kind != fetched || op.Group != group || op.Outcome != succeeded {
			continue
		}
		p := topicPartition{op.Topic, op.Partition}
		if before, known := last[p]; known && op.Offset < before {
			v.add("group %s, %s: the offset went back from %d to %d", group, p, before, op.Offset)
		}
		last[p] = op.Offset
	}
	return last
}

// checkFinished finds offsets that are beyond the end of their partition, and committed records that a group has left
// unprocessed. log must hold only committed records.
//
// An offset need not equal the end. A processor that has lost its tasks without knowing it can still append records
// after the others have finished. The group refuses that processor's offsets, so its transaction is aborted, but the
// records and the abort marker take up offsets.
func checkFinished(v *violations, group string, offsets, ends map[topicPartition]int64, log contents) {
	for p, end := range ends {
		at := offsets[p]
		if at > end {
			v.add("group %s, %s: the last committed offset is %d, but the partition ends at %d", group, p, at, end)
		}
		if i := slices.IndexFunc(log[p], func(e entry) bool { return e.offset >= at }); i >= 0 {
			v.add("group %s, %s: the last committed offset is %d, so the committed record at offset %d was not processed", group, p, at, log[p][i].offset)
		}
	}
}
