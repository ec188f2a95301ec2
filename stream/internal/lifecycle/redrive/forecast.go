package redrive

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// forecast estimates each operator's event time from the app's latest commits, to predict which letters will be too
// late.
//
// It only affects the report. Late letters are still returned to the app, because other operators may need them, and
// because a window can close after the forecast anyway. An operator that receives a letter too late writes it back to
// the dead-letter topic. See expired.go in package topology/internal/run.
type forecast struct {
	manifest *deploy.Manifest
	// applied holds each repartition topic's highest watermark. read holds the event time reached in each input partition.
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

// tooLateFor returns the operators whose deadline in a plan.HeaderExpires header has passed. partition identifies the
// task that wrote the letter.
func (f *forecast) tooLateFor(header []byte, partition int32) (operators []string) {
	var expires map[string]int64
	if f.manifest == nil || json.Unmarshal(header, &expires) != nil { // not all letters have the header
		return nil
	}
	for _, store := range f.manifest.Stores {
		at, listed := expires[store.Operator]
		passed := func(topic string) bool { return max(f.applied[topic], f.read[topic][partition]) >= at }
		if listed && slices.ContainsFunc(store.Sources, passed) && !slices.Contains(operators, store.Operator) {
			operators = append(operators, store.Operator)
		}
	}
	return operators
}
