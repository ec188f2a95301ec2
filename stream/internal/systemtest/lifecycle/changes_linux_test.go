package lifecycle_test

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
)

// ordinaryChanges lists what a team does to a job over time. The orders have a retention and the products are
// compacted, so each store that a change affects needs one extra line.
var ordinaryChanges = []struct {
	name string
	// replaces names the store that gets the extra line, or is "".
	replaces string
	edit     func(*shopJob)
}{
	{"add a derived column to a sink", "", func(j *shopJob) {
		j.hasAverage = true
	}},
	{"add a metric to the hourly windows", "hours", func(j *shopJob) {
		j.hasLargest = true
		j.hoursVersion = topology.Version(2).FromRetained()
	}},
	{"fix a filter", "hours", func(j *shopJob) {
		j.dropsTests = true
		j.hoursVersion = topology.Version(3).FromRetained()
	}},
	{"add an hourly report", "report", func(j *shopJob) {
		j.hasReport = true
		j.reportVersion = topology.Version(1).FromRetained()
	}},
	{"add Distinct", "", func(j *shopJob) {
		j.hasDistinct = true
	}},
	{"change an aggregate downstream of Distinct", "hours", func(j *shopJob) {
		j.addsTax = true
		j.hoursVersion = topology.Version(4).FromRetained()
	}},
	{"add a field to a total after the producer has changed its format", "totals", func(j *shopJob) {
		j.hasLatest = true
		j.totalsMigration = topology.Migrate(2, addLatest)
	}},
	{"convert a unit", "totals", func(j *shopJob) {
		j.usesMillicents = true
		j.totalsMigration = topology.Migrate(3, toMillicents)
	}},
	{"join one more PostgreSQL table", "", func(j *shopJob) {
		j.joinsRegions = true
	}},
}

// Each change is deployed, undone with the unedited previous program, and deployed again. All of these are rolling
// updates of three processes. The input, retention and compaction never pause, not even while the results are checked.
//
// That takes minutes. So except in a nightly run, only one change gets this treatment, and the others are deployed once, to
// a single process.
func TestOrdinaryChanges(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	var job shopJob
	shop := newShopRig(t, job)
	for _, change := range ordinaryChanges {
		previous := job
		change.edit(&job)
		isThorough := slow.Nightly() || change.name == "fix a filter"
		processes := 1
		if isThorough {
			processes = 3
		}
		shop.scaleTo(processes)
		shop.beginChange()

		t.Log("deploy:", change.name)
		shop.rollOut(&release{job: job, replaces: change.replaces})
		if isThorough {
			t.Log("undo:", change.name)
			shop.rollOut(&release{job: previous, replaces: change.replaces, isUndo: true})
			t.Log("redo:", change.name)
			shop.rollOut(&release{job: job, replaces: change.replaces})
		}
	}
	shop.expectDeadLetters()
}
