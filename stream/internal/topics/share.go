package topics

import (
	"context"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// inputShares estimates which part of the input of each sub-topology goes to this process.
//
// A process sees only the keys of its own partitions. A key with 80% of those is harmless if they get a tenth of all records.
type inputShares struct {
	ends map[client.Partition]int64
	// recent has the number of records that each partition has got. Older records count less.
	recent map[client.Partition]float64
}

// observe takes the end offsets of the partitions. At first all their records count, which also suits a replay.
func (s *inputShares) observe(ends map[client.Partition]int64) {
	const decay = 0.75
	recent := make(map[client.Partition]float64, len(ends))
	for p, end := range ends {
		recent[p] = decay*s.recent[p] + float64(max(0, end-s.ends[p]))
	}
	s.ends, s.recent = ends, recent
}

func (s *inputShares) sum(partitions []client.Partition) (records float64) {
	for _, p := range partitions {
		records += s.recent[p]
	}
	return records
}

// measureShares tells the monitor the shares of this process. It asks the cluster only if other processes have tasks.
func (m *Manager) measureShares(ctx context.Context, s *inputShares) error {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	layout, owned := m.Layout(), m.monitor.Owned()
	if len(owned) > 0 && len(owned) < len(layout.Tasks) {
		ends, err := m.client.EndOffsets(ctx, m.Reads(layout, layout.Tasks...))
		if err != nil {
			return err
		}
		s.observe(ends)
	}
	shares := make(map[int]float64)
	for sub := range m.plan.SubTopologies {
		ofOthers := func(id plan.TaskID) bool { return id.SubTopology != sub }
		all, own := slices.DeleteFunc(slices.Clone(layout.Tasks), ofOthers), slices.DeleteFunc(slices.Clone(owned), ofOthers)
		switch total := s.sum(m.Reads(layout, all...)); {
		case len(all) < 2: // no distribution of keys would be better
		case len(own) == len(all):
			shares[sub] = 1
		case total > 0:
			shares[sub] = s.sum(m.Reads(layout, own...)) / total
		}
	}
	m.monitor.SetInputShares(shares)
	return nil
}
