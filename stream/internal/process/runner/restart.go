package runner

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
)

// DefaultRestart returns the default of stream.Config.RestartTask.
func DefaultRestart(p *plan.Physical) func(report.TaskFailure) bool {
	hasEntities := slices.ContainsFunc(p.SubTopologies, func(s plan.SubTopology) bool { return s.Answers() })
	return func(f report.TaskFailure) bool {
		return f.For < time.Minute || (hasEntities && !p.Of(f.Task).Answers())
	}
}
