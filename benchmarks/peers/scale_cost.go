package peers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// cost is an app's resource usage per second.
type cost struct {
	// Network is the kB sent and received. Log is the kB appended to all topics except the input, including the cluster's
	// transaction and offset topics.
	Network  float64            `json:"network_kb"`
	Log      float64            `json:"log_kb"`
	Requests map[string]float64 `json:"requests"` // by API
	// The CPU time of all processes of the app, and of the brokers, in percent of a core.
	App     float64 `json:"app_cpu_percent"`
	Brokers float64 `json:"broker_cpu_percent"`
}

func (c *cost) String() string {
	return fmt.Sprintf("network %s kB/s, log %s kB/s, CPU of the app %.0f %% and of the brokers %.0f %%, requests/s: %s",
		number(c.Network), number(c.Log), c.App, c.Brokers, c.requests())
}

// requests lists the APIs, the most frequent one first.
func (c *cost) requests() string {
	apis := slices.SortedFunc(maps.Keys(c.Requests), func(a, b string) int {
		return cmp.Or(cmp.Compare(c.Requests[b], c.Requests[a]), cmp.Compare(a, b))
	})
	for i, api := range apis {
		apis[i] = api + " " + number(c.Requests[api])
	}
	return list(apis...)
}

func cpuOf(processes []*process) (seconds float64) {
	for _, p := range processes {
		seconds += p.pid().usage().cpu
	}
	return seconds
}

// costed calls work, and adds the job's resource usage during that call to the sample.
func (j *job) costed(ctx context.Context, work func() (sample, error)) (sample, error) {
	b := j.broker
	sizes, err := b.logSizes(ctx)
	if err != nil {
		return sample{}, err
	}
	app := cpuOf(j.engines)
	brokers := cpuOf(b.nodes)
	jit := j.watchJIT()
	start := time.Now()
	from := b.network.traffic()
	s, err := work()
	if err != nil {
		return s, err
	}
	to := b.network.traffic()
	seconds := time.Since(start).Seconds()
	c := &cost{
		Network: float64(to.sent+to.received-from.sent-from.received) / 1e3 / seconds, Requests: map[string]float64{},
		App: 100 * (cpuOf(j.engines) - app) / seconds, Brokers: 100 * (cpuOf(b.nodes) - brokers) / seconds,
	}
	s.Cost = c
	s.JIT = jit()
	s.Seconds = seconds
	for api, n := range to.requests {
		if n > from.requests[api] {
			c.Requests[api] = float64(n-from.requests[api]) / seconds
		}
	}
	later, err := b.logSizes(ctx)
	for p, size := range later {
		if !slices.ContainsFunc(j.in, func(in *topic) bool { return in.name == p.Topic }) {
			c.Log += float64(max(0, size-sizes[p])) / 1e3 / seconds // undercounts if a segment was deleted in between
		}
	}
	return s, err
}

// slowInterval is the time between records under light load.
const slowInterval = 100 * time.Millisecond

// countQuiet records the job's cost when idle, and then while send writes one record per slowInterval. These counts
// don't depend on JVM warm-up, so no sample is rejected.
func (j *job) countQuiet(ctx context.Context, send func(records int) error) error {
	defer func(row string) { j.row = row }(j.row)
	name := j.row
	time.Sleep(j.settle)
	for _, phase := range []struct {
		suffix string
		work   func() error
	}{
		{"-idle", func() error { time.Sleep(j.time); return nil }},
		{"-slow", func() error { return send(int(j.time/slowInterval) + 1) }},
	} {
		j.row = name + phase.suffix
		s, err := j.profiled(ctx, j.engine, func(ctx context.Context, _ time.Duration) (sample, error) {
			return j.costed(ctx, func() (sample, error) { return sample{}, phase.work() })
		})
		if err == nil {
			s.Value = s.Cost.Network
			err = j.keep(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
