package rebuild

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

func TestCatchUpWaitsForTheLastStage(t *testing.T) {
	input := client.Partition{Topic: "input"}
	repartition := client.Partition{Topic: "repartition"}
	for processed, want := range map[int64]bool{99: false, 100: true} {
		c := CatchUp{Stages: 2}
		caughtUp := c.Observe(Status{Targets: Offsets{input: 100}}, time.Time{})
		for range 2 * closePolls {
			status := Status{Targets: Offsets{input: 100, repartition: 100}, Committed: Offsets{input: 100, repartition: processed}}
			caughtUp = c.Observe(status, time.Time{}) || caughtUp
		}
		if caughtUp != want {
			t.Errorf("with %d of 100 records through the last stage, the rebuild counts as caught up: %t", processed, caughtUp)
		}
	}
}

func TestCatchUpWithAStuckServingProgram(t *testing.T) {
	input := client.Partition{Topic: "input"}
	for advance, want := range map[int64]bool{0: true, 1: false} {
		c := CatchUp{Stages: 2}
		caughtUp := false
		for poll := range int64(2 * closePolls) {
			cut := Offsets{input: 100 + poll*advance}
			caughtUp = c.Observe(Status{Cut: cut, Targets: cut, Committed: Offsets{input: 99}, ServingHasRecords: true}, time.Time{})
		}
		if caughtUp != want {
			t.Errorf("if the serving program reads %d records per poll, a waiting rebuild counts as caught up: %t", advance, caughtUp)
		}
	}
}

func TestCatchUpWithOneStuckPartition(t *testing.T) {
	orders := client.Partition{Topic: "orders"}
	prices := client.Partition{Topic: "prices"}
	for advance, want := range map[int64]bool{0: true, 1: false} {
		c := CatchUp{Stages: 2}
		caughtUp := false
		for poll := range int64(2 * closePolls) {
			cut := Offsets{orders: 100 + poll}
			caughtUp = c.Observe(Status{Cut: cut, Targets: cut, Committed: Offsets{orders: 99}, Awaited: Offsets{prices: poll * advance}}, time.Time{})
		}
		if caughtUp != want {
			t.Errorf("if the serving program reads %d prices per poll, a waiting rebuild counts as caught up: %t", advance, caughtUp)
		}
	}
}
