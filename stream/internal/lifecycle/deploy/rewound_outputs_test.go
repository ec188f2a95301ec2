package deploy

import (
	"testing"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestCorrectionAfterAResetOutlivesAChangelogThatWasNeverCreated(t *testing.T) {
	m := &manifest.Manifest{}
	m.Generation = 2
	m.Stores = []manifest.Store{{Name: "counts", Changelog: "app-counts-changelog", Sources: []string{"in"}, Partitions: 1}}
	m.Corrections = []manifest.Correction{{Store: "counts", Output: "topic out", Generation: 2, AwaitsInput: true}}
	m.Forget(func(string) bool { return false })

	commits := Commits{"in": {{Checkpoint: checkpoint.Initial()}}}
	if len(unfinishedRewind(m, commits)) != 1 {
		t.Error("the correction is lost, although no task has run")
	}
	commits["in"][0].Checkpoint.Work.Deployed.Backfilled = 2
	if len(unfinishedRewind(m, commits)) != 0 {
		t.Error("the correction is repeated, although the changelog was deleted after it")
	}
}
