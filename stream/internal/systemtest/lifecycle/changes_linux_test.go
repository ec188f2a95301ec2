package lifecycle_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
)

// ordinaryChanges lists what a team does to a job over time. The orders have a retention and the products are
// compacted, so each store that a change affects needs one extra line.
var ordinaryChanges = []struct {
	name string
	edit func(*shopJob)
}{
	{"add a derived column to a sink", func(j *shopJob) {
		j.hasAverage = true
	}},
	{"add a metric to the hourly windows", func(j *shopJob) {
		j.hasLargest = true
		j.hoursVersion = topology.Version(2).FromRetained()
	}},
	{"fix a filter", func(j *shopJob) {
		j.dropsTests = true
		j.hoursVersion = topology.Version(3).FromRetained()
	}},
	{"add an hourly report", func(j *shopJob) {
		j.hasReport = true
		j.reportVersion = topology.Version(1).FromRetained()
	}},
	{"add Distinct", func(j *shopJob) {
		j.hasDistinct = true
	}},
	{"change an aggregate downstream of Distinct", func(j *shopJob) {
		j.addsTax = true
		j.hoursVersion = topology.Version(4).FromRetained()
	}},
	{"add a field to a total after the producer has changed its format", func(j *shopJob) {
		j.hasLatest = true
		j.totalsMigration = topology.Migrate(2, addLatest)
	}},
	{"convert a unit", func(j *shopJob) {
		j.usesMillicents = true
		j.totalsMigration = topology.Migrate(3, toMillicents)
	}},
	{"join one more PostgreSQL table", func(j *shopJob) {
		j.joinsRegions = true
	}},
}

// Each change is deployed, undone with the unedited previous program, and deployed again. All of these are rolling
// updates during which input keeps arriving. They take minutes, so only a nightly run undoes every change.
func TestOrdinaryChanges(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const alwaysUndone = 2
	var job shopJob
	shop := newShopRig(t, job)
	for i, change := range ordinaryChanges {
		previous := job
		change.edit(&job)
		shop.tradeFor(time.Hour)
		shop.expectResults()
		deployedAt := shop.now()

		t.Log("deploy: ", change.name)
		shop.expireUntil(deployedAt - 5*time.Hour)
		shop.rollOut(job)
		shop.expectResults()
		if i != alwaysUndone && !slow.Nightly() {
			continue
		}

		t.Log("undo: ", change.name)
		shop.expireUntil(deployedAt - 4*time.Hour)
		shop.rollOut(previous)
		shop.expectResults()

		t.Log("redo: ", change.name)
		shop.rollOut(job)
		shop.expectResults()
	}
	shop.expectDeadLetters()
}
