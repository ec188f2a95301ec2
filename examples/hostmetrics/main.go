// Command hostmetrics shows live metrics of this machine in the terminal and on a page. See README.md.
package main

import (
	"context"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// size is the length of a window.
const size = 10 * time.Second

var (
	// samples has a value for each metric and second. The key is the name of the metric.
	samples = topology.NewTopic("hostmetrics-samples", serde.String, serde.JSON[float64](), topology.Retention(24*time.Hour))
	// summaries has an update of a window for each sample. The key is the metric and the start of the window.
	summaries = topology.NewTopic("hostmetrics-summaries", serde.Windowed(serde.String, size), serde.JSON[Summary](), topology.Retention(24*time.Hour))
)

// Summary describes the samples of a metric in a window.
type Summary struct {
	Count int     `json:"count"`
	Min   float64 `json:"min"`
	Mean  float64 `json:"mean"`
	Max   float64 `json:"max"`
}

func (s Summary) add(sample float64) Summary {
	if s.Count == 0 {
		return Summary{1, sample, sample, sample}
	}
	n := s.Count + 1
	return Summary{n, min(s.Min, sample), s.Mean + (sample-s.Mean)/float64(n), max(s.Max, sample)}
}

func summarize() *topology.Topology {
	t := topology.New()
	t.From(samples).GroupByKey().Window(topology.Tumbling(size).Grace(2*time.Second)).
		Aggregate("summary", Summary.add).To(summaries)
	return t
}

// measure writes samples of this machine every second.
func measure(ctx context.Context, r *program.Running) error {
	w := r.App.Writer(samples)
	m, warned := newMeter(), false
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		values, err := m.read(ctx)
		if err != nil && ctx.Err() == nil && !warned {
			warned = true
			r.Config.Logger.Warn().Err(err).Msg("this machine does not have all metrics")
		}
		var records []*topology.Record[string, float64]
		for metric, value := range values {
			records = append(records, &topology.Record[string, float64]{Key: metric, Value: value})
		}
		if err := w.WriteRecords(ctx, records...); err != nil {
			return err
		}
	}
}

func parts() []program.Part {
	h := &history{metrics: map[string][]window{}}
	return []program.Part{program.Go(measure), program.Go(h.follow), program.Go(h.show)}
}

func main() { program.Main("hostmetrics", summarize(), parts()...) }
