package rebuild

import (
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/report"
)

// Standing is what a process's health needs to know about its rebuild. It is immutable.
type Standing struct {
	Report report.Rebuild
	cut    Offsets
}

// Standing summarizes the rebuild's progress as of the last call to Observe.
func (c *CatchUp) Standing(stores []string, caughtUp bool, now time.Time) *Standing {
	return &Standing{Report: report.Rebuild{Stores: stores, Progress: c.Progress(now), CaughtUp: caughtUp}, cut: c.last.Cut}
}

// UpToCut returns a copy of a rebuild's offsets in which the inputs end at the cut. The rebuild may not read further, so
// it isn't stuck or slow if records wait beyond the cut.
func (s *Standing) UpToCut(topics map[string][]symptom.Partition) map[string][]symptom.Partition {
	limited := make(map[string][]symptom.Partition, len(topics))
	for topic, partitions := range topics {
		for i, p := range partitions {
			cut, isInput := s.cut[client.Partition{Topic: topic, Partition: int32(i)}]
			if isInput && cut < p.End {
				end := max(cut, p.Done())
				p = symptom.Partition{End: end, Stable: min(p.Stable, end), Lag: end - p.Done()}
			}
			limited[topic] = append(limited[topic], p)
		}
	}
	return limited
}
