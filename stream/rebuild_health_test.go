package stream_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// One task of the rebuild is blocked. The other waits at the cut, and the process hasn't joined the app's group.
func TestWaitingIsNoProblemInARebuild(t *testing.T) {
	slow.Test(t)
	r := newRebuilding(t)
	held, release := context.WithCancel(t.Context())
	defer release()
	program := func(version int) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			from(r.in).Filter(func(v string) bool {
				if version == 2 && v == "blocks" {
					<-held.Done()
				}
				return true
			}).GroupByKey().Reduce("all", concatenate, topology.Version(version))
		})
	}
	fillBothPartitions := func() {
		for _, key := range "abcdefgh" {
			r.produce(r.in, row(string(key), "v", 1))
		}
	}
	fillBothPartitions()
	r.produce(r.in, row("a", "blocks", 1))
	r.run(program(1))
	fillBothPartitions()

	var overdue time.Time
	app := r.start(program(2), func(cfg *stream.Config) {
		sealed.Edit(cfg).Patience = 3 * time.Second
		overdue = time.Now().Add(2*sealed.Open(cfg).Patience + cfg.SessionTimeout)
	})
	var kinds []string
	await.True(t, "there is an estimate, and any wait would have become a problem", func() bool {
		h := app.Health()
		kinds = nil
		for _, p := range h.Problems {
			kinds = append(kinds, p.Kind)
		}
		hasEstimate := h.Rebuild != nil && h.Rebuild.Progress.SecondsLeft > 0
		return hasEstimate && len(kinds) > 0 && time.Now().After(overdue)
	})
	if !slices.Equal(kinds, []string{"stuck-tasks"}) {
		t.Errorf("the problems are %+v", app.Health().Problems)
	}
}
