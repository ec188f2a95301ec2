package topics

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/pause"
)

// lagInterval is the time between two measurements of the lag, and lagTimeout is the maximum duration of one.
const (
	lagInterval = 2 * time.Second
	lagTimeout  = 5 * time.Second
)

// MeasureLag updates the metric lag_records, the progress of a replay and the [inputShares] until ctx ends.
//
// It asks the cluster instead of the tasks. A task does not know the end of its input before it runs, and it cannot answer while
// it restores stores or waits for a user function, which is when the lag matters most.
func (m *Manager) MeasureLag(ctx context.Context) {
	var told map[client.Partition]int64
	var shares inputShares
	for {
		lags, err := m.lags(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			m.log.Debug().Err(err).Msg("measuring the lag failed; trying again")
		default:
			var sum int64
			for p, lag := range lags {
				sum += lag
				m.monitor.Metrics.Lag.WithLabelValues(p.Topic, strconv.Itoa(int(p.Partition))).Set(float64(lag))
			}
			for p := range told {
				if _, still := lags[p]; !still {
					m.monitor.Metrics.Lag.DeleteLabelValues(p.Topic, strconv.Itoa(int(p.Partition)))
				}
			}
			told = lags
			m.monitor.ObserveLag(time.Now(), sum)
		}
		if err := m.measureShares(ctx, &shares); err != nil {
			m.log.Debug().Err(err).Msg("measuring the input of other processes failed; trying again")
		}
		if !pause.For(ctx, lagInterval) {
			return
		}
	}
}

// lags returns the lag of each partition that the tasks of this process read: the number of offsets between the last
// commit and the last stable offset.
func (m *Manager) lags(ctx context.Context) (map[client.Partition]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	read := m.Reads(m.Layout(), m.monitor.Owned()...)
	lags := make(map[client.Partition]int64, len(read))
	if len(read) == 0 {
		return lags, nil
	}
	topics, err := m.client.Topics(ctx, topicNames(read)...)
	if err != nil {
		return nil, err
	}
	read = slices.DeleteFunc(read, func(p client.Partition) bool { // topics may have been deleted
		t := topics[p.Topic]
		return t == nil || int(p.Partition) >= len(t.Partitions)
	})
	committed, err := m.client.CommittedSoFar(ctx, m.app, read)
	if err != nil {
		return nil, err
	}
	begins, err := plantopic.BeginsAt(ctx, m.client, m.app, slices.DeleteFunc(slices.Clone(read), func(p client.Partition) bool {
		_, known := committed[p]
		return known
	}))
	if err != nil {
		return nil, err
	}
	ends, err := m.client.ListOffsets(ctx, read, client.LatestOffset, true)
	if err != nil {
		return nil, err
	}
	for _, p := range read {
		from := begins[p]
		if o, known := committed[p]; known {
			from = o.Offset
		}
		lags[p] = max(0, ends[p]-from)
	}
	return lags, nil
}
