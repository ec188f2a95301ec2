package progressmeter

import (
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/internal/topics"
)

// lagMeter reports this process's lag, and its share of the app's input, to the monitor.
type lagMeter struct {
	topics  *topics.Set
	monitor *monitor.Monitor
	// reported holds the partitions in the lag_records metric, so that their series can be removed when tasks move.
	reported map[client.Partition]lag
	// stable holds the last stable offsets. recent holds each partition's count of new records, with exponential decay.
	stable map[client.Partition]int64
	recent map[client.Partition]float64
}

// lag has the last stable offset of a partition, and the number of offsets that are not processed.
type lag struct{ stable, offsets int64 }

// observe takes a report with the lag of all topics that tasks read.
func (m *lagMeter) observe(r *progress.Report, layout *assign.Layout, owned []plan.TaskID) {
	m.reportOffsets(r)
	if own, ok := withLag(r, m.topics.Reads(layout, owned...)); ok {
		m.reportLag(own)
	}
	if all, ok := withLag(r, m.topics.Reads(layout, layout.Tasks...)); ok && len(owned) > 0 {
		m.countRecent(all)
	}
	m.reportShares(layout, owned)
}

func (m *lagMeter) reportOffsets(r *progress.Report) {
	topics := make(map[string][]symptom.Partition, len(r.Stable))
	for topic, stable := range r.Stable {
		for i := range stable {
			topics[topic] = append(topics[topic], symptom.Partition{End: r.Ends[topic][i], Stable: stable[i], Lag: r.Lag[topic][i]})
		}
	}
	m.monitor.ObserveOffsets(time.Now(), topics)
}

// withLag returns the lag of each given partition that exists. It returns false if any of them has no leader, because
// the total would be too low.
func withLag(r *progress.Report, partitions []client.Partition) (map[client.Partition]lag, bool) {
	found := make(map[client.Partition]lag, len(partitions))
	for _, p := range partitions {
		if stable := r.Stable[p.Topic]; int(p.Partition) < len(stable) {
			found[p] = lag{stable[p.Partition], r.Lag[p.Topic][p.Partition]}
			if found[p].stable == progress.Unknown {
				return nil, false
			}
		}
	}
	return found, true
}

func (m *lagMeter) reportLag(own map[client.Partition]lag) {
	var sum int64
	for p, lag := range own {
		sum += lag.offsets
		m.monitor.Metrics.Lag.WithLabelValues(p.Topic, strconv.Itoa(int(p.Partition))).Set(float64(lag.offsets))
	}
	for p := range m.reported {
		if _, still := own[p]; !still {
			m.monitor.Metrics.Lag.DeleteLabelValues(p.Topic, strconv.Itoa(int(p.Partition)))
		}
	}
	m.reported = own
	m.monitor.ObserveLag(time.Now(), sum)
}

// countRecent updates each partition's count of recent records. The first call counts all existing records, which is
// right for an app that is catching up.
func (m *lagMeter) countRecent(all map[client.Partition]lag) {
	const decay = 0.75
	stable := make(map[client.Partition]int64, len(all))
	recent := make(map[client.Partition]float64, len(all))
	for p, lag := range all {
		stable[p] = lag.stable
		recent[p] = decay*m.recent[p] + float64(max(0, lag.stable-m.stable[p]))
	}
	m.stable = stable
	m.recent = recent
}

// reportShares estimates the fraction of each sub-topology's input that this process receives. Hot-key detection
// needs it, because a process sees only its own partitions. A key with 80% of the local records is harmless if the
// process handles only a tenth of the input.
func (m *lagMeter) reportShares(layout *assign.Layout, owned []plan.TaskID) {
	records := func(tasks []plan.TaskID) (sum float64) {
		for _, p := range m.topics.Reads(layout, tasks...) {
			sum += m.recent[p]
		}
		return sum
	}
	shares := make(map[int]float64)
	for sub := range m.topics.Plan().SubTopologies {
		ofOthers := func(id plan.TaskID) bool { return id.SubTopology != sub }
		all := slices.DeleteFunc(slices.Clone(layout.Tasks), ofOthers)
		own := slices.DeleteFunc(slices.Clone(owned), ofOthers)
		switch total := records(all); {
		case len(all) < 2: // with a single task, key skew doesn't matter
		case len(own) == len(all):
			shares[sub] = 1
		case total > 0:
			shares[sub] = records(own) / total
		}
	}
	m.monitor.SetInputShares(shares)
}
