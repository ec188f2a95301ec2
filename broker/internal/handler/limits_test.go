package handler

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

func TestLedger(t *testing.T) {
	exists, now := map[int]int{}, time.Unix(1000, 0)
	l := newLedger("limit", 2, func(key int) int { return exists[key] }, func(string, wire.Client) {})
	expect := func(why string, client, key int, want bool) {
		t.Helper()
		if err := l.charge(wire.Client{Principal: fmt.Sprint(client)}, key, 1, now); (err == nil) != want {
			t.Fatalf("%s: %v", why, err)
		}
	}
	expect("first", 0, 1, true)
	expect("second", 0, 2, true)
	expect("both are being created", 0, 3, false)
	exists[1], exists[2], now = 1, 1, now.Add(recountPause)
	expect("both exist", 0, 3, false)
	exists[1], now = 0, now.Add(recountPause)
	expect("one has expired", 0, 3, true)
	for client := 1; client <= 2*fullClients-2; client++ {
		expect("other clients", client, 4, true)
	}
	expect("the broker is full", 100, 5, false)
	now = now.Add(recountPause)
	if expect("the others have created nothing", 100, 5, true); len(l.accounts) != 2 {
		t.Errorf("%d accounts are left", len(l.accounts))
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
