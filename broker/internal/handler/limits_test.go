package handler

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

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
