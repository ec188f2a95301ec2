package metrics

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/rollup"
)

// modelLength is long enough for receivers and collectors to forget series, and for those to return.
const modelLength = time.Hour

// warmUp is how long before noon the rollup begins.
const warmUp = 2 * time.Minute

func isCompared(end time.Time) bool { return end.After(noon) && end.Sub(noon) <= modelLength }

var modelRules = []rollup.Rule{{Name: "r", Match: `{__name__=~"x|replicated|late"}`, By: []string{"job"}, Every: []time.Duration{time.Minute},
	Outputs: []rollup.Output{rollup.Count, rollup.Sum, rollup.Increase, rollup.Last}}}

// scrapes returns the samples of a counter between two times after noon.
func scrapes(random *rand.Rand, from, to, step time.Duration, name string, labels ...string) (all []rollup.Sample) {
	s := sample(name, 0, 1000, labels...)
	for at := from; at < to; at += step {
		s.Time = noon.Add(at)
		s.Value += float64(random.IntN(20))
		all = append(all, s)
	}
	return all
}

func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(random.Int64N(int64(most-least)))).Truncate(time.Millisecond)
}

// unsteadySeries returns the samples of a counter that appears, restarts, pauses for 5 to 30 minutes and ends, with or without stale
// markers.
func unsteadySeries(random *rand.Rand, instance int) (all []rollup.Sample) {
	step := []time.Duration{10, 15, 60}[random.IntN(3)] * time.Second
	lost := 0.0
	var resumes time.Time
	for _, s := range scrapes(random, between(random, 0, modelLength/2), modelLength, step, "x", "job", fmt.Sprint(instance%5), "instance", fmt.Sprint(instance)) {
		if random.IntN(50) == 0 {
			lost = s.Value - 1
		}
		s.Value -= lost
		if s.Time.Before(resumes) {
			continue
		}
		if between(random, 0, 8*time.Minute) < step {
			resumes = s.Time.Add(between(random, 5*time.Minute, 30*time.Minute))
			s.Stale = random.IntN(2) == 0
		}
		all = append(all, s)
	}
	return all
}

// define adds the results of a series to those of its group. It shares no code with the rollup.
func define(want map[string]float64, series []rollup.Sample) {
	add := func(s rollup.Sample, output string, end time.Time, value float64) {
		if !isCompared(end) {
			return
		}
		want[resultKey(rollup.NewLabels("r:"+s.Labels.Name()+":"+output+"1m", map[string]string{"job": s.Labels.Get("job")}), end)] += value
	}
	var before rollup.Sample
	for i, s := range series {
		if s.Stale {
			continue
		}
		end := s.Time.Add(time.Minute - 1).Truncate(time.Minute)
		growth := s.Value - before.Value
		if before.Time.IsZero() {
			growth = 0
		} else if growth < 0 {
			growth = s.Value
		}
		add(s, "count", end, 1)
		add(s, "sum", end, s.Value)
		add(s, "increase", end, growth)
		for before = s; end.Sub(s.Time) < 5*time.Minute && (i == len(series)-1 || series[i+1].Time.After(end)); end = end.Add(time.Minute) {
			add(s, "last", end, s.Value)
			add(s, "increase", end, 0)
		}
	}
}

func resultKey(labels rollup.Labels, end time.Time) string {
	return fmt.Sprint(labels, " at ", end.Sub(noon))
}

// model is a random scenario with what it must result in.
type model struct {
	*rig
	// want has the results of the metric x. growth is that of the replicated counters.
	want   map[string]float64
	growth float64
	// behind is the lag of the slowest sender that windows wait for.
	behind time.Duration
}

func (m *model) addSender(lag func() time.Duration, series ...[]rollup.Sample) {
	s := &sender{queue: slices.Concat(series...), lag: lag, most: 20 + m.random.IntN(200), backoff: between(m.random, 5*time.Second, time.Minute)}
	slices.SortStableFunc(s.queue, func(a, b rollup.Sample) int { return a.Time.Compare(b.Time) })
	m.senders = append(m.senders, s)
}

// addShards adds the senders of the metric x. The first one can be far behind. Each has a steady series in every group,
// because a group can't wait for a sender that it doesn't know. These series begin early enough for all compared windows to be complete.
func (m *model) addShards() {
	m.behind = time.Duration(m.random.IntN(2)) * between(m.random, 0, 30*time.Minute)
	for shard, lag := range []time.Duration{m.behind, 0, 0} {
		var series [][]rollup.Sample
		for i := range 15 {
			series = append(series, unsteadySeries(m.random, 15*shard+i))
			define(m.want, series[i])
		}
		for job := range 5 {
			steady := scrapes(m.random, -lag-warmUp, 2*modelLength, 15*time.Second, "x", "job", fmt.Sprint(job), "shard", fmt.Sprint(shard))
			define(m.want, steady)
			series = append(series, steady)
		}
		m.addSender(func() time.Duration { return lag }, series...)
	}
}

// addReplicas adds two senders with the same counters, which stop growing before the end. One of the senders has a gap.
func (m *model) addReplicas() {
	var replicas [2][]rollup.Sample
	gap := noon.Add(between(m.random, time.Minute, modelLength/2))
	for i := range 4 {
		series := scrapes(m.random, 0, modelLength, 15*time.Second, "replicated", "instance", fmt.Sprint(i))
		final := series[len(series)-10].Value
		m.growth += final - series[0].Value
		for _, s := range series {
			for replica, name := range []string{"a", "b"} {
				s.Labels = s.Labels.With("replica", name)
				s.Value = min(s.Value, final)
				if replica == 1 || s.Time.Before(gap) || s.Time.Sub(gap) > 20*time.Minute {
					replicas[replica] = append(replicas[replica], s)
				}
			}
		}
	}
	for _, queue := range replicas {
		m.addSender(func() time.Duration { return 0 }, queue)
	}
}

// addLateSender adds a sender that begins too far behind for windows to wait, and catches up. Collectors forget its series meanwhile.
func (m *model) addLateSender() {
	var series [][]rollup.Sample
	for i := range 6 {
		series = append(series, scrapes(m.random, -2*time.Hour, modelLength, time.Minute, "late", "instance", fmt.Sprint(i)))
	}
	catchesUp := noon.Add(between(m.random, 10*time.Minute, modelLength))
	m.addSender(func() time.Duration { return max(0, min(110*time.Minute, 110*time.Minute-m.now.Sub(catchesUp)*30)) }, series...)
}

// run runs the scenario with crashes, restarts of receivers, and an outage of one partition or of all.
func (m *model) run() {
	outage := noon.Add(between(m.random, 5*time.Minute, modelLength/2))
	length := between(m.random, 3*time.Minute, 20*time.Minute)
	down := m.random.IntN(m.partitions + 1)
	m.isDown = func(partition int) bool {
		return (down == partition || down == m.partitions) && m.now.After(outage) && m.now.Sub(outage) < length
	}
	for commitEvery := 5 + m.random.IntN(200); m.now.Sub(noon) < modelLength+m.behind+5*time.Minute; {
		m.tick()
		if m.random.IntN(commitEvery) == 0 {
			m.Commit()
		}
		if m.random.IntN(400) == 0 {
			m.Crash()
		}
		if m.random.IntN(1500) == 0 {
			m.startReceiver(m.random.IntN(len(m.receivers)))
		}
	}
	m.Commit()
}

func (m *model) compare() {
	got := map[string]float64{}
	growth := 0.0
	for _, record := range m.Output(resultsTopic).Read() {
		s := record.Value
		key := resultKey(s.Labels, s.Time)
		if _, repeated := got[key]; repeated {
			m.t.Errorf("%s is repeated", key)
		}
		switch name := s.Labels.Name(); {
		case s.Stale:
		case name == "r:replicated:increase1m":
			growth += s.Value
		case name == "r:replicated:count1m" && s.Value > 4*4:
			m.t.Errorf("%s is %v, so both replicas have counted", key, s.Value)
		case s.Labels.Get("job") != "" && isCompared(s.Time):
			got[key] = s.Value
		}
	}
	if growth != m.growth {
		m.t.Errorf("the replicated counters have grown by %v, want %v", growth, m.growth)
	}
	if n := m.Dropped("r-series", "unknown-series"); n > 0 {
		m.t.Errorf("%d samples have come without their labels", n)
	}
	for _, key := range slices.Sorted(maps.Keys(m.want)) {
		if value, exists := got[key]; !exists || value != m.want[key] {
			m.t.Fatalf("%s is %v (exists: %t), want %v", key, value, exists, m.want[key])
		}
	}
	if len(got) != len(m.want) || len(got) < 500 {
		m.t.Errorf("got %d results, want %d", len(got), len(m.want))
	}
}

// TestReceiversAndRollupAgree tests the contract between the two: labels come before the samples that lack them, and the records tell
// a rollup for how long its windows must wait.
func TestReceiversAndRollupAgree(t *testing.T) {
	slow.Test(t)
	for seed := range slow.Rounds(1, 3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 38))
			m := &model{rig: newRig(t, random, 1+random.IntN(4), 1+random.IntN(3), modelRules), want: map[string]float64{}}
			m.now = noon.Add(-warmUp)
			m.addShards()
			m.addReplicas()
			m.addLateSender()
			m.run()
			m.compare()
		})
	}
}
