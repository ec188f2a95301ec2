//go:build linux

package main

import (
	"encoding/binary"
	"slices"
	"testing"
)

// counted returns records with counts. pairs alternates keys and counts.
func counted(updates ...any) []entry {
	var list []entry
	for i := 0; i < len(updates); i += 2 {
		value := binary.BigEndian.AppendUint64(nil, uint64(updates[i+1].(int)))
		list = append(list, entry{offset: int64(i), key: updates[i].(string), value: string(value)})
	}
	return list
}

// The checkers must accept correct output of the app, and find each error.
func TestCheckersNoticeABrokenApp(t *testing.T) {
	in, out := topicPartition{"in", 0}, topicPartition{"out", 0}
	input := []entry{{0, "k", "a/1 word-1", 4999}, {1, "l", "a/2 word-2", 5000}, {2, "k", "a/3 word-1", 5001}, {3, "k", "a/3 word-1", 5001}}
	copied := func(list ...int) contents {
		var entries []entry
		for i, at := range list {
			e := input[at]
			e.offset = int64(2 * i)
			entries = append(entries, e)
		}
		return contents{in: input, out: entries}
	}
	want, _ := countWords(contents{in: input}, "in")
	asked := func(offsets ...int64) []operation {
		ops := []operation{{Kind: fetched, Group: "readers", Topic: "in", Outcome: succeeded}, {Kind: fetched, Group: "app", Topic: "in", Outcome: unknown}}
		for _, offset := range offsets {
			ops = append(ops, operation{Kind: fetched, Group: "app", Topic: "in", Offset: offset, Outcome: succeeded})
		}
		return ops
	}
	// The committed records have the offsets 0 to 3. Any others before the end are aborted records or markers.
	progress := func(end int64, offsets ...int64) func(*violations) {
		return func(v *violations) {
			last := checkProgress(v, asked(offsets...), "app")
			checkFinished(v, "app", last, map[topicPartition]int64{in: end}, contents{in: input})
		}
	}
	for _, c := range []trial{
		{"copied", func(v *violations) { checkCopied(v, copied(0, 1, 2, 3), "in", "out") }, ""},
		{"not copied", func(v *violations) { checkCopied(v, copied(0, 2, 3), "in", "out") }, `"a/2 word-2" (key "l") is missing in out (1 times)`},
		{"last one not copied", func(v *violations) { checkCopied(v, copied(0, 1, 2), "in", "out") }, `"a/3 word-1" (key "k") is missing in out (1 times)`},
		{"copied twice", func(v *violations) { checkCopied(v, copied(0, 1, 1, 2, 3), "in", "out") }, `"a/2 word-2" (key "l") is duplicated in out (1 times)`},
		{"copied in another order", func(v *violations) { checkCopied(v, copied(0, 2, 1, 3), "in", "out") }, "reordered"},
		{"copied to another partition", func(v *violations) {
			checkCopied(v, contents{in: input, {"in", 1}: nil, {"out", 1}: input}, "in", "out")
		}, "missing"},
		{"copied, and not written", func(v *violations) { checkCopied(v, contents{in: nil, out: input[:1]}, "in", "out") }, "duplicated"},
		{"counts", func(v *violations) {
			checkCounts(v, contents{out: counted("word-1", 1, "word-2", 1, "word-1", 3)}, "out", want)
		}, ""},
		{"counted again", func(v *violations) {
			checkCounts(v, contents{out: counted("word-1", 2, "word-2", 1, "word-1", 2, "word-1", 3)}, "out", want)
		}, "from 2 to 2"},
		{"counted too much", func(v *violations) {
			checkCounts(v, contents{out: counted("word-1", 4, "word-2", 1)}, "out", want)
		}, "is 4 instead of 3"},
		{"never counted", func(v *violations) { checkCounts(v, contents{out: counted("word-1", 3)}, "out", want) }, "is 0 instead of 1"},
		{"nobody's count", func(v *violations) {
			checkCounts(v, contents{out: counted("word-1", 3, "word-2", 1, "word-9", 1)}, "out", want)
		}, "no client wrote it"},
		{"changelog", func(v *violations) {
			checkReplay(v, contents{out: slices.Concat(counted("word-1", 1, "\xff", 7, "word-1", 3), counted("word-2", 1))}, "out", want)
		}, ""},
		{"changelog is behind", func(v *violations) {
			checkReplay(v, contents{out: counted("word-2", 1, "word-1", 3, "word-1", 2)}, "out", want)
		}, "is 2 instead of 3"},
		{"deleted from the changelog", func(v *violations) {
			checkReplay(v, contents{out: append(counted("word-1", 3, "word-2", 1), entry{key: "word-2"})}, "out", want)
		}, "is 0 instead of 1"},
		{"progress", progress(4, -1, 2, 2, 4), ""},
		{"progress goes back", progress(4, -1, 3, 2, 4), "went back from 3 to 2"},
		{"progress is forgotten", progress(4, 3, -1, 4), "went back from 3 to -1"},
		{"progress ends early", progress(4, 2, 3), "record at offset 3 was not processed"},
		{"progress never begins", progress(4, -1), "record at offset 0 was not processed"},
		{"progress is unknown", progress(4), "record at offset 0 was not processed"},
		{"progress beyond the end", progress(4, 2, 5), "the last committed offset is 5, but the partition ends at 4"},
		{"progress in an empty partition", progress(0, 5), "the partition ends at 0"},
		{"aborted transaction at the end", progress(6, 2, 4), ""},
		{"progress ends early before an aborted transaction", progress(6, 2, 3), "record at offset 3 was not processed"},
	} {
		t.Run(c.name, c.run)
	}
}

func TestWordsAreCountedByWindow(t *testing.T) {
	_, windows := countWords(contents{p0: {{0, "k", "a/1 w", 4999}, {1, "k", "a/2 w", 5000}, {2, "k", "a/3 w", 9999}}}, "t")
	if first, second := windows["w\x00\x00\x00\x00\x00\x00\x00\x00"], windows["w\x00\x00\x00\x00\x00\x00\x13\x88"]; len(windows) != 2 || first != 1 || second != 2 {
		t.Errorf("%v", windows)
	}
}
