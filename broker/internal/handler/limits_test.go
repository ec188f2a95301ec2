package handler

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

func TestGroupMemory(t *testing.T) {
	var m groupMemory
	sizes, now := map[string]int{}, time.Unix(1000, 0)
	// fill creates groups of 10 bytes until the client is refused, and returns their number.
	fill := func(user string) (groups int) {
		for m.grow(wire.Client{Principal: user}, fmt.Sprint(user, len(sizes)), 10, 1000, now, func(group string) int { return sizes[group] }) {
			sizes[fmt.Sprint(user, len(sizes))] = 10
			groups++
		}
		return groups
	}
	if first, second := fill("a"), fill("b"); first != 50 || second != 25 {
		t.Errorf("the clients got %d and %d groups, want half of what was free", first, second)
	}
	if now = now.Add(recountPause); fill("a") != 0 {
		t.Error("a recount has made room although all groups exist")
	}
	clear(sizes)
	if now = now.Add(recountPause); fill("b") != 50 || len(m.groups) != 50 {
		t.Errorf("%d groups are counted after the old ones were deleted", len(m.groups))
	}
}

func TestExpensivePatternsAreRefused(t *testing.T) {
	for pattern, ok := range map[string]bool{`orders-[a-z]{1,249}\..*`: true, "(": true, strings.Repeat("(a|bc){1000}", 10): false} {
		if err := checkPattern(&pattern); (err == nil) != ok {
			t.Errorf("%s: %v", pattern, err)
		}
	}
}

func TestRepetitionsAreRemoved(t *testing.T) {
	r := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: "a"}, {Group: "a"}, {Group: "b", Topics: []kmsg.OffsetFetchRequestGroupTopic{
		{Topic: "t", Partitions: []int32{0, 0, 1}}, {Topic: "t", Partitions: []int32{1, 2}}, {Topic: "u", Partitions: []int32{1}}}}}}
	removeRepetitions(r)
	if b := r.Groups[len(r.Groups)-1].Topics; len(r.Groups) != 2 || fmt.Sprint(b[0].Partitions, b[1].Partitions, b[2].Partitions) != "[0 1] [2] [1]" {
		t.Errorf("%+v", r.Groups)
	}
}
