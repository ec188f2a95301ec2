package redrive

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plantopic"
)

// forecast knows how far the event time of the operators is, from the last commits of the app.
//
// It is only for the report. A letter is returned to the app in any case: other operators may still need it, and a window can close
// after the forecast. The operator for which it comes too late writes it back, see expired.go in package topology/internal/run.
type forecast struct {
	manifest *deploy.Manifest
	// applied has the greatest watermark of each repartition topic, and read the times of the tasks of each input topic.
	applied map[string]int64
	read    map[string]map[int32]int64
}

func (r *redrive) readForecast(ctx context.Context) (*forecast, error) {
	f := &forecast{applied: map[string]int64{}, read: map[string]map[int32]int64{}}
	var err error
	f.manifest, err = plantopic.ReadManifest(ctx, r.client, r.report.App)
	if err != nil || f.manifest == nil {
		return f, err
	}
	committed, err := plantopic.ReadOffsets(ctx, r.client, r.report.App)
	for p, offset := range committed {
		m := offset.Checkpoint
		if m.Input.Writers != nil {
			f.applied[p.Topic] = max(f.applied[p.Topic], m.Input.Applied().Time)
			continue
		}
		if f.read[p.Topic] == nil {
			f.read[p.Topic] = map[int32]int64{}
		}
		f.read[p.Topic][p.Partition] = max(m.Task.StreamTime, m.Input.Reached)
	}
	return f, err
}

// tooLateFor returns the operators in a plan.HeaderExpires whose time has passed. partition is that of the task of the letter.
func (r *redrive) tooLateFor(ctx context.Context, header []byte, partition int32) (operators []string, err error) {
	var expires map[string]int64
	if json.Unmarshal(header, &expires) != nil {
		return nil, nil // it has no such header
	}
	if r.forecast == nil {
		r.forecast, err = r.readForecast(ctx)
		if err != nil {
			return nil, err
		}
	}
	f := r.forecast
	if f.manifest == nil {
		return nil, nil
	}
	for _, store := range f.manifest.Stores {
		at, listed := expires[store.Operator]
		passed := func(topic string) bool { return max(f.applied[topic], f.read[topic][partition]) >= at }
		if listed && slices.ContainsFunc(store.Sources, passed) && !slices.Contains(operators, store.Operator) {
			operators = append(operators, store.Operator)
		}
	}
	return operators, nil
}
