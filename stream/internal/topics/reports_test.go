package topics

import (
	"reflect"
	"testing"

	"github.com/leatlog/leat/internal/engine/progress"
)

func TestReportWithoutOffsetsKeepsThoseThatItReplaces(t *testing.T) {
	of := func(offset int64) map[string][]int64 { return map[string][]int64{"t": {offset}} }
	queue := make(chan *progress.Report, 1)
	want := progress.Offsets{Ends: of(9), Stable: of(7), Lag: of(4)}
	replace(queue, &progress.Report{From: 1, Offsets: want})
	replace(queue, &progress.Report{From: 2})
	if got := <-queue; got.From != 2 || !reflect.DeepEqual(got.Offsets, want) {
		t.Errorf("the report is %+v", got)
	}
}

func TestProcessThatHasMeasuredAloneRingsForItsCommits(t *testing.T) {
	m := &meter{Manager: &Manager{}, pace: &progress.Pace{}, last: &progress.Snapshot{}, reports: &reports{}}
	m.heeds.Committed = true
	m.forget()
	m.ring()
	if !m.reports.rings.peek().Committed {
		t.Error("the reporting process hasn't been told")
	}
}
