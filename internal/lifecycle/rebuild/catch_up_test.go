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
