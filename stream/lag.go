package stream

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
)

// lagInterval is the time between two measurements of the lag, and lagTimeout is the maximum duration of one.
const (
	lagInterval = 2 * time.Second
	lagTimeout  = 5 * time.Second
)

// measureLag updates the metric lag_records until ctx ends.
//
// It asks the cluster instead of the tasks. A task does not know the end of its input before it runs, and it cannot answer while
// it restores stores or waits for a user function, which is when the lag matters most.
func (a *App) measureLag(ctx context.Context) {
	var told map[client.Partition]int64
	for {
		lags, err := a.lags(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			a.log.Debug().Err(err).Msg("measuring the lag failed; trying again")
		default:
			for p, lag := range lags {
				a.metrics.lag.WithLabelValues(p.Topic, strconv.Itoa(int(p.Partition))).Set(float64(lag))
			}
			for p := range told {
				if _, still := lags[p]; !still {
					a.metrics.lag.DeleteLabelValues(p.Topic, strconv.Itoa(int(p.Partition)))
				}
			}
			told = lags
		}
		if !pauseFor(ctx, lagInterval) {
			return
		}
	}
}

// lags returns the lag of each partition that the tasks of this process read: the number of offsets between the last
// commit and the last stable offset.
func (a *App) lags(ctx context.Context) (map[client.Partition]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	a.mu.Lock()
	read := a.reads(a.layout.Load(), slices.Collect(maps.Keys(a.owned))...)
	a.mu.Unlock()
	lags := make(map[client.Partition]int64, len(read))
	if len(read) == 0 {
		return lags, nil
	}
	topics, err := a.client.Topics(ctx, topicNames(read)...)
	if err != nil {
		return nil, err
	}
	read = slices.DeleteFunc(read, func(p client.Partition) bool { // topics may have been deleted
		t := topics[p.Topic]
		return t == nil || int(p.Partition) >= len(t.Partitions)
	})
	committed, err := a.client.CommittedOffsets(ctx, a.cfg.AppID, read)
	if err != nil {
		return nil, err
	}
	begins, err := plantopic.BeginsAt(ctx, a.client, a.cfg.AppID, slices.DeleteFunc(slices.Clone(read), func(p client.Partition) bool {
		_, known := committed[p]
		return known
	}))
	if err != nil {
		return nil, err
	}
	ends, err := a.client.ListOffsets(ctx, read, client.LatestOffset, true)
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
