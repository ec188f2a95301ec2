package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

const (
	// Operators normally sample records once per backgroundInterval, which is enough to find hot keys. A status request
	// means that someone is watching, so they then sample continuously until observeFor has passed.
	observeFor, backgroundInterval = time.Minute, time.Second
	// rateSeconds is the time over which rates are averaged.
	rateSeconds = 5
	// keptSamples and keptKeys limit the memory for an operator.
	keptSamples = 20
	keptKeys    = 64
	// recentRecords makes old samples fade: whenever the sample count reaches it, all weights are halved.
	recentRecords = 1024
)

// flow collects operator statistics from all tasks. Workers push their statistics, so a status request never waits
// for a worker. It is safe for concurrent use.
type flow struct {
	mu        sync.Mutex
	operators map[operatorID]*operatorFlow
	rollups   map[rollupID]*rollupinfo.Figures // the latest figures
	asked     time.Time                        // last request
	sampled   map[string]*sampling             // by operator
	shares    map[int]float64                  // see SetInputShares
	decided   *prometheus.CounterVec
}

// operatorID includes the sub-topology, because a repartition's writer and reader share a name.
type operatorID struct {
	sub  int
	name string
}

type operatorFlow struct {
	in, out   meter
	unmatched uint64
	// unwatched counts the input records since Watch last looked.
	unwatched uint64
	// timed is the number of records whose processing was timed, and spent is their total time in seconds.
	spent, timed float64
	// keys estimates the record count for each of the most frequent keys. keyed is the estimate for all keys together.
	keys  map[string]float64
	keyed float64
	// examined is the number of sampled keys behind the estimates.
	examined float64
	// hot describes the hot key that was found at hotAt.
	hot   string
	hotAt time.Time
	// decisions counts messages if the operator is an event-sourced entity.
	decisions map[entityinfo.Decision]*decisionFlow
}

type sampling struct {
	asked   time.Time
	samples []status.Sample // the oldest first
}

// meter counts events and their recent rate.
type meter struct {
	total   uint64
	seconds [rateSeconds + 1]struct {
		at int64
		n  uint64
	}
}

func (m *meter) add(now time.Time, n uint64) {
	s := &m.seconds[now.Unix()%int64(len(m.seconds))]
	if s.at != now.Unix() {
		s.at = now.Unix()
		s.n = 0
	}
	s.n += n
	m.total += n
}

// rate returns the recent events per second, excluding the current, incomplete second.
func (m *meter) rate(now time.Time) float64 {
	var n uint64
	for _, s := range m.seconds {
		if age := now.Unix() - s.at; age > 0 && age <= rateSeconds {
			n += s.n
		}
	}
	return float64(n) / rateSeconds
}

// collect gathers statistics from a task's operators, and tells them what to sample next. If due is set, they sample
// even if there has been no recent request.
func (f *flow) collect(now time.Time, task plan.TaskID, operators plan.Observable, due bool) {
	sub := task.SubTopology
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.sampled, func(_ string, s *sampling) bool { return now.Sub(s.asked) > observeFor })
	operators.Operators(func(figures plan.OperatorFigures) {
		id := operatorID{sub, figures.Operator}
		if f.operators[id] == nil {
			f.operators[id] = &operatorFlow{keys: map[string]float64{}, decisions: map[entityinfo.Decision]*decisionFlow{}}
		}
		o := f.operators[id]
		if figures.Rollup != nil {
			f.rollups[rollupID{id.name, task}] = figures.Rollup
		}
		f.addDecisions(now, id.name, o, figures.Decisions)
		o.add(now, figures)
		if due {
			if hot := o.findHotKey(now, f.shares[sub]); hot != "" {
				o.hot = hot
				o.hotAt = now
			}
		}
		if s := f.sampled[figures.Operator]; s != nil {
			for _, sample := range figures.Samples {
				s.samples = append(s.samples, status.Sample{Sample: sample, Seen: now})
			}
			s.samples = slices.Delete(s.samples, 0, max(0, len(s.samples)-keptSamples))
		}
	})
	if due || now.Sub(f.asked) <= observeFor {
		operators.Observe(plan.Observation{Elapsed: func() time.Duration { return time.Since(now) }, Sampled: slices.Collect(maps.Keys(f.sampled))})
	}
}

// takeInputs returns the number of records that each operator has received since the last call.
func (f *flow) takeInputs() map[string]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	inputs := map[string]uint64{}
	for id, o := range f.operators {
		inputs[id.name] += o.unwatched
		o.unwatched = 0
	}
	return inputs
}

// forget removes the figures that describe the state of a task, because another process now reports them.
func (f *flow) forget(task plan.TaskID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.rollups, func(id rollupID, _ *rollupinfo.Figures) bool { return id.task == task })
}

func (o *operatorFlow) add(now time.Time, figures plan.OperatorFigures) {
	o.in.add(now, figures.In)
	o.out.add(now, figures.Out)
	o.unmatched += figures.Unmatched
	o.unwatched += figures.In
	if o.timed >= recentRecords {
		o.scale(0.5)
	}
	o.spent += figures.Spent.Seconds()
	o.timed += float64(figures.Timed)
	for _, key := range figures.Keys {
		// Every task samples the same number of records, so a busy task's samples must weigh more.
		weight := float64(figures.In) / float64(len(figures.Keys))
		o.keys[key] += weight
		o.keyed += weight
		o.examined++
	}
	if len(o.keys) > 2*keptKeys {
		limit := slices.Sorted(maps.Values(o.keys))[len(o.keys)-keptKeys-1]
		maps.DeleteFunc(o.keys, func(_ string, n float64) bool { return n <= limit })
	}
}

// scale changes the weight of the records that were examined so far.
func (o *operatorFlow) scale(by float64) {
	o.spent = o.spent * by
	o.timed = o.timed * by
	o.keyed = o.keyed * by
	o.examined = o.examined * by
	for key := range o.keys {
		o.keys[key] *= by
	}
}

// addTo adds the figures to the graph of the plan.
func (f *flow) addTo(now time.Time, g *status.Graph) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = now
	for id, o := range f.operators {
		part := status.Operator{In: o.in.total, Out: o.out.total, InRate: o.in.rate(now), OutRate: o.out.rate(now), Decisions: o.decisionRates(now)}
		part.Unmatched = o.unmatched
		rate := part.InRate
		if part.In == 0 { // a repartition's reader has no input count, so use its output rate
			rate = part.OutRate
		}
		part.Busy = o.spent / max(1, o.timed) * rate
		for key, n := range o.keys {
			if n > o.keyed/100 {
				part.HotKeys = append(part.HotKeys, status.HotKey{Key: key, Share: n / o.keyed})
			}
		}
		g.Operator(id.name).Add(part)
	}
	for id, figures := range f.rollups {
		g.Operator(id.operator).Add(status.Operator{Rollup: figures})
	}
}

// Samples returns the latest samples of an operator, the newest first, and starts or extends the sampling.
func (m *Monitor) Samples(operator string) []status.Sample {
	f := &m.flow
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = now
	if f.sampled[operator] == nil {
		f.sampled[operator] = &sampling{}
	}
	s := f.sampled[operator]
	s.asked = now
	out := append([]status.Sample{}, s.samples...)
	slices.Reverse(out)
	return out
}
