//go:build linux

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// topicPartition is a partition of a topic.
type topicPartition struct {
	topic     string
	partition int32
}

func (p topicPartition) String() string { return fmt.Sprintf("%s-%d", p.topic, p.partition) }

// entry is a record that was read after all faults had ended.
type entry struct {
	offset     int64
	key, value string
	time       int64 // timestamp in milliseconds
}

// contents holds the records of partitions, in the order of their offsets.
type contents map[topicPartition][]entry

func (c contents) at(p topicPartition, offset int64) (string, bool) {
	list := c[p]
	i, ok := slices.BinarySearchFunc(list, offset, func(e entry, o int64) int { return int(e.offset - o) })
	if !ok {
		return "", false
	}
	return list[i].value, true
}

// of returns the partitions of a topic, in order.
func (c contents) of(topic string) []topicPartition {
	return slices.DeleteFunc(c.sorted(), func(p topicPartition) bool { return p.topic != topic })
}

// sorted returns the partitions in order, so that equal histories give equal reports.
func (c contents) sorted() []topicPartition {
	return slices.SortedFunc(maps.Keys(c), func(a, b topicPartition) int { return strings.Compare(a.String(), b.String()) })
}

// violations collects the problems that the checkers find. Beyond mostViolations, they are only counted.
type violations struct {
	list []string
	more int
}

const mostViolations = 20

func (v *violations) add(format string, args ...any) {
	if len(v.list) == mostViolations {
		v.more++
		return
	}
	v.list = append(v.list, fmt.Sprintf(format, args...))
}

func (v *violations) count() int { return len(v.list) + v.more }

// err returns the first violation, or nil.
func (v *violations) err() error {
	if v.count() == 0 {
		return nil
	}
	return errors.New(v.list[0])
}

// checkAcknowledged finds acknowledged records that are not at their offset, and offsets at which two records
// were acknowledged.
func checkAcknowledged(v *violations, ops []operation, log contents) {
	type spot struct {
		topicPartition
		offset int64
	}
	told := map[spot]string{}
	for _, op := range ops {
		if op.Kind != produced || op.Outcome != succeeded {
			continue
		}
		at := spot{topicPartition{op.Topic, op.Partition}, op.Offset}
		if before, twice := told[at]; twice {
			v.add("%s: %q and %q were both acknowledged at offset %d", at.topicPartition, before, op.Value, op.Offset)
		}
		told[at] = op.Value
		switch got, ok := log.at(at.topicPartition, op.Offset); {
		case !ok:
			v.add("%s: acknowledged record %q is lost from offset %d", at.topicPartition, op.Value, op.Offset)
		case got != op.Value:
			v.add("%s: offset %d contains %q, but %q was acknowledged", at.topicPartition, op.Offset, got, op.Value)
		}
	}
}

// checkWritten finds records that no client wrote.
func checkWritten(v *violations, ops []operation, log contents) {
	written := map[string]bool{}
	for _, op := range ops {
		switch op.Kind {
		case produced:
			written[op.Value] = true
		case transacted:
			for _, value := range op.Values {
				written[value] = true
			}
		}
	}
	for _, p := range log.sorted() {
		for _, e := range log[p] {
			if !written[e.value] {
				v.add("%s: no client wrote %q at offset %d", p, e.value, e.offset)
			}
		}
	}
}

// number parses a record value of the form PRODUCER/NUMBER.
func number(value string) (string, int) {
	producer, n, _ := strings.Cut(value, "/")
	i, err := strconv.Atoi(n)
	if err != nil {
		return value, -1
	}
	return producer, i
}

// checkOrder checks a topic written by idempotent producers. It reports duplicates, and records from one producer
// that were reordered within a partition.
func checkOrder(v *violations, log contents, topic string) {
	where := map[string]string{}
	for _, p := range log.sorted() {
		if p.topic != topic {
			continue
		}
		last := map[string]int{}
		for _, e := range log[p] {
			at := fmt.Sprintf("%s@%d", p, e.offset)
			if before, twice := where[e.value]; twice {
				v.add("record %q is duplicated: at %s and at %s", e.value, before, at)
				continue
			}
			where[e.value] = at
			producer, n := number(e.value)
			if before, ok := last[producer]; ok && n < before {
				v.add("%s: record %q comes after %s/%d: reordered", at, e.value, producer, before)
			}
			last[producer] = n
		}
	}
}

// checkTransactions finds transactions that are incomplete, lost, or visible although they were aborted.
func checkTransactions(v *violations, ops []operation, readCommitted contents, topic string) {
	seen := map[string]int{}
	for p, list := range readCommitted {
		if p.topic != topic {
			continue
		}
		for _, e := range list {
			seen[e.value]++
		}
	}
	for _, op := range ops {
		if op.Kind != transacted {
			continue
		}
		there := 0
		name := op.Client
		if len(op.Values) > 0 {
			name = op.Values[0]
		}
		for _, value := range op.Values {
			if seen[value] > 1 {
				v.add("transaction %s: record %q was written %d times", name, value, seen[value])
			}
			if seen[value] > 0 {
				there++
			}
		}
		switch {
		case op.Outcome == succeeded && there != len(op.Values):
			v.add("transaction %s was committed, but only %d of its %d records can be read", name, there, len(op.Values))
		case op.Outcome == failed && there != 0:
			v.add("transaction %s was not committed, but %d of its %d records can be read", name, there, len(op.Values))
		case op.Outcome == unknown && there != 0 && there != len(op.Values):
			v.add("transaction %s is incomplete: %d of its %d records can be read", name, there, len(op.Values))
		}
	}
}

// checkOffsets reports committed offsets that moved backward, that no client committed, or that are past the end of
// the partition. It allows for commits that take effect late, which can happen if the outcome is unknown or the
// request was retried.
func checkOffsets(v *violations, ops []operation, group string, ends map[topicPartition]int64) {
	commits := map[topicPartition][]operation{}
	for _, op := range ops {
		if op.Kind == committed && op.Group == group {
			p := topicPartition{op.Topic, op.Partition}
			commits[p] = append(commits[p], op)
		}
	}
	for _, op := range ops {
		if op.Kind != fetched || op.Group != group || op.Outcome != succeeded {
			continue
		}
		p := topicPartition{op.Topic, op.Partition}
		least := int64(-1)
		known := op.Offset == -1
		for _, c := range commits[p] {
			if c.Outcome == succeeded && c.Return < op.Call {
				least = max(least, c.Offset)
			}
			if c.Offset == op.Offset && c.Outcome != failed && c.Call < op.Return {
				known = true
			}
		}
		late := slices.ContainsFunc(commits[p], func(c operation) bool {
			return (c.Outcome == unknown || c.Return-c.Call >= int64(requestTime)) && c.Offset == op.Offset && c.Call < op.Return
		})
		switch {
		case !known:
			v.add("group %s, %s: offset %d was never committed", group, p, op.Offset)
		case op.Offset < least && !late:
			v.add("group %s, %s: the offset went back to %d after %d was committed", group, p, op.Offset, least)
		}
		if end, ok := ends[p]; ok && op.Offset > end {
			v.add("group %s, %s: committed offset %d is beyond the end %d", group, p, op.Offset, end)
		}
	}
}

// checkConsumed finds consumed records that differ from the log, and records that the group skipped.
func checkConsumed(v *violations, ops []operation, log contents) {
	type owner struct {
		group string
		topicPartition
	}
	read := map[owner]map[int64]bool{}
	passed := map[owner]int64{}
	for _, op := range ops {
		o := owner{op.Group, topicPartition{op.Topic, op.Partition}}
		switch {
		case op.Kind == consumed && op.Outcome == succeeded:
			if read[o] == nil {
				read[o] = map[int64]bool{}
			}
			read[o][op.Offset] = true
			if got, ok := log.at(o.topicPartition, op.Offset); !ok || got != op.Value {
				v.add("%s: a consumer read %q at offset %d, which now contains %q (found: %t)", o.topicPartition, op.Value, op.Offset, got, ok)
			}
		case op.Kind == committed && op.Outcome == succeeded:
			passed[o] = max(passed[o], op.Offset)
		}
	}
	for o, end := range passed {
		for _, e := range log[o.topicPartition] {
			if e.offset < end && !read[o][e.offset] {
				v.add("group %s, %s: offset %d was committed, but no member read offset %d", o.group, o.topicPartition, end, e.offset)
			}
		}
	}
}

// checkReplicas finds differences between the replicas of a partition below the high watermark, byte for byte.
func checkReplicas(v *violations, replicas map[string][]batch, highWatermark int64, partition topicPartition) {
	var first string
	for _, node := range slices.Sorted(maps.Keys(replicas)) {
		list := replicas[node]
		next := int64(0)
		for _, b := range list {
			if b.base != next {
				v.add("%s on %s: a batch begins at offset %d instead of %d", partition, node, b.base, next)
			}
			next = b.last + 1
		}
		if next < highWatermark {
			v.add("%s on %s ends at offset %d, but the high watermark is %d", partition, node, next, highWatermark)
		}
		if first == "" {
			first = node
			continue
		}
		for i, b := range list {
			if b.base >= highWatermark {
				break
			}
			if i >= len(replicas[first]) || replicas[first][i] != b {
				v.add("%s: the batch at offset %d differs between %s and %s", partition, b.base, first, node)
				break
			}
		}
	}
}
