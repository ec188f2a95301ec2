package generate

import (
	"time"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
)

// expect adds Expect calls to some steps, to check that expectations never affect results or deploys. The choice of
// steps depends on their versions, so that deploys also add and remove expectations.
func (s *step) expect() {
	if (s.id+s.How.Version)%4 != 1 {
		return
	}
	const hardlyAny = 1e-9
	expectations := []topology.Expectation{topology.RecordsEvery(history)}
	switch {
	case s.Op == model.JoinTable, s.Op == model.JoinTableWithin, s.Op == model.JoinGlobal, s.Op == model.JoinStreams:
		expectations = append(expectations, topology.MatchedAtLeast(hardlyAny))
	case s.stream != nil && (s.Op == model.Filter || s.Op == model.Branch):
		expectations = append(expectations, topology.PassedAtLeast(hardlyAny).Over(time.Second))
	case s.Op == model.ToVersionedTable:
		expectations = append(expectations, topology.LateAtMost(1-hardlyAny))
	}
	switch {
	case s.stream != nil:
		s.stream.Expect(expectations...)
	case s.rows != nil:
		s.rows.Expect(expectations...)
	case s.windowedRows != nil:
		s.windowedRows.Expect(expectations...)
	}
}
