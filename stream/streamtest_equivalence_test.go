package stream_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	numbers      = topology.Stream[string, int64]
	numberRecord = topology.Record[string, int64]
)

// randomJob is a random topology with failing functions. Its final results do not depend on the order of the records.
type randomJob struct {
	*topology.Topology
	random                      *rand.Rand
	in, copies, totals, letters topology.Topic[string, int64]
	steps                       []string
	model                       []func(key string, value int64) (string, int64, bool) // what the steps do to a record
}

func newRandomJob(c *cluster, seed uint64, partitions int32) *randomJob {
	topic := func(name string) topology.Topic[string, int64] {
		return topology.NewTopic(c.topic(name, partitions), serde.String, serde.Int64)
	}
	j := &randomJob{
		Topology: topology.New(), random: rand.New(rand.NewPCG(seed, 31)),
		in: topic("in"), copies: topic("copies"), totals: topic("totals"), letters: topic("letters"),
	}
	s := j.Topology.From(j.in)
	for i := range 2 + j.random.IntN(4) {
		s = j.addStep(s, "step-"+strconv.Itoa(i))
	}
	s.To(j.copies)
	// Results behind a store fail by key, because the values that they see depend on the commits.
	bad := "k" + strconv.Itoa(j.random.IntN(3))
	checked := j.addAggregate(s).PeekRecord(func(r *numberRecord) error {
		if strings.HasPrefix(r.Key, bad) {
			return errors.New("bad key")
		}
		return nil
	}, topology.OnError(topology.Retry(1+j.random.IntN(2), time.Millisecond).Then(topology.Skip())))
	checked.To(j.totals)
	return j
}

// addStep adds an operator that handles each record by itself.
func (j *randomJob) addStep(s *numbers, name string) *numbers {
	n := int64(17 + j.random.IntN(20))
	policy := []topology.ErrorPolicy{topology.Skip(), topology.DeadLetter(j.letters.Name)}[j.random.IntN(2)]
	if j.random.IntN(2) == 0 {
		policy = topology.Retry(2, time.Millisecond).Then(policy)
	}
	add := func(kind string, model func(string, int64) (string, int64, bool)) {
		j.steps = append(j.steps, kind)
		j.model = append(j.model, model)
	}
	dropsSome := func(key string, value int64) (string, int64, bool) { return key, value, value%n != 0 }
	switch j.random.IntN(5) {
	case 0:
		add("map", func(key string, value int64) (string, int64, bool) { return key, value + n, true })
		return s.MapValues(func(value int64) int64 { return value + n })
	case 1:
		keyOf := func(value int64) string { return "k" + strconv.FormatInt(value%n%7, 10) }
		add("repartition", func(_ string, value int64) (string, int64, bool) { return keyOf(value), value, true })
		return s.SelectKey(keyOf).Repartition(name)
	case 2:
		add("panic", dropsSome)
		return s.Peek(func(value int64) {
			if value%n == 0 {
				panic("bad value")
			}
		}, topology.OnError(policy))
	case 3:
		add("call", dropsSome)
		return s.MapValuesAsync(name, func(_ context.Context, r *numberRecord) (int64, error) {
			if r.Value%n == 0 {
				return 0, errors.New("bad value")
			}
			return r.Value, nil
		}, topology.OnError(policy))
	}
	add("error", dropsSome)
	return s.PeekRecord(func(r *numberRecord) error {
		if r.Value%n == 0 {
			return errors.New("bad value")
		}
		return nil
	}, topology.OnError(policy))
}

// addAggregate adds a sum, a count in windows, or a join of two tables.
func (j *randomJob) addAggregate(s *numbers) *numbers {
	plus := func(a, b int64) int64 { return a + b }
	switch j.random.IntN(3) {
	case 0:
		j.steps = append(j.steps, "sum")
		return s.GroupByKey().Reduce("sums", plus).Stream()
	case 1:
		j.steps = append(j.steps, "windows")
		counts := s.GroupByKey().Window(topology.Tumbling(time.Minute).Grace(24 * time.Hour)).Count("windows")
		return counts.Stream().Map(func(key topology.WindowedKey[string], n int64) (string, int64) {
			return fmt.Sprint(key.Key, "@", key.Window.Start), n
		})
	}
	j.steps = append(j.steps, "join")
	return s.GroupByKey().Reduce("sums", plus).Join(s.GroupByKey().Count("counts"),
		func(sum, count int64) int64 { return 1000*sum + count }).Stream()
}

// finalResults has how often each record was copied, the number of dead letters, and the last total of each key.
type finalResults map[string]int64

func (j *randomJob) results(read func(topology.Topic[string, int64], func(key string, value int64))) finalResults {
	out := finalResults{}
	read(j.copies, func(key string, value int64) { out[fmt.Sprint("copy ", key, " ", value)]++ })
	read(j.letters, func(string, int64) { out["letters"]++ })
	read(j.totals, func(key string, value int64) { out["total "+key] = value })
	return out
}

// TestStreamtestEqualsAnApp runs the same random topologies, input and failing functions in streamtest and in an app.
func TestStreamtestEqualsAnApp(t *testing.T) {
	t.Parallel()
	for seed := range slow.Rounds[uint64](2, 12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			partitions := int32(1 + seed%3)
			j := newRandomJob(c, seed, partitions)
			t.Log(j.steps)
			var input []plan.Record
			for i := range int64(120) {
				value, _ := serde.Int64.Append(nil, 1+j.random.Int64N(1000))
				input = append(input, plan.Record{Timestamp: 1_000_000 + 3000*i, Key: fmt.Appendf(nil, "k%d", j.random.IntN(7)), Value: value})
			}
			want := j.runInStreamtest(t, input, partitions)
			j.checkCopies(t, input, want)

			p, err := j.Build()
			if err != nil {
				t.Fatal(err)
			}
			c.produce(j.in.Name, input...)
			app := c.start(p, nil)
			var got finalResults
			read := func() bool {
				got = j.results(func(topic topology.Topic[string, int64], see func(string, int64)) {
					for r, err := range stream.Read(t.Context(), c.config(), topic, stream.UntilEnd()) {
						if err != nil {
							t.Fatal(err)
						}
						see(r.Key, r.Value)
					}
				})
				return maps.Equal(got, want)
			}
			defer func() {
				if t.Failed() {
					t.Logf("app:        %v\nstreamtest: %v", got, want)
				}
			}()
			await.True(t, "the app has the results of streamtest", read)
			app.stopped()
			if !read() {
				t.Error("the app has written more results")
			}
		})
	}
}

func (j *randomJob) runInStreamtest(t *testing.T, input []plan.Record, partitions int32) finalResults {
	d := streamtest.New(t, j.Topology, streamtest.Partitions(partitions), streamtest.ManualCommit())
	in := d.Input(j.in)
	for _, r := range input {
		if err := in.SendRaw(r.Key, r.Value, time.UnixMilli(r.Timestamp)); err != nil {
			t.Fatal(err)
		}
		if j.random.IntN(20) == 0 {
			d.Commit()
		}
	}
	for range 300 { // each pause before a retry needs one step of the clock
		d.Advance(10 * time.Millisecond)
		d.Commit()
	}
	compiled, _ := j.Build()
	_, written, _ := plan.Open(compiled).Topics("test")
	return j.results(func(topic topology.Topic[string, int64], see func(string, int64)) {
		if !slices.Contains(written, topic.Name) {
			return // no policy has dead letters
		}
		for _, r := range d.Output(topic).Read() {
			see(r.Key, r.Value)
		}
	})
}

// checkCopies compares the copies with a computation that uses no engine.
func (j *randomJob) checkCopies(t *testing.T, input []plan.Record, results finalResults) {
	want, got := finalResults{}, maps.Clone(results)
	for _, r := range input {
		key := string(r.Key)
		passes := true
		value, _ := serde.Int64.Decode(r.Value)
		for _, step := range j.model {
			if passes {
				key, value, passes = step(key, value)
			}
		}
		if passes {
			want[fmt.Sprint("copy ", key, " ", value)]++
		}
	}
	maps.DeleteFunc(got, func(name string, _ int64) bool { return !strings.HasPrefix(name, "copy ") })
	if !maps.Equal(got, want) || len(got) == len(results) {
		t.Fatalf("streamtest has the results %v, want totals and the copies %v", results, want)
	}
}
