package generate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// ClockCase is a program with deadlines on the wall clock, and the life of its producers and processes.
//
// The model has no clock, so these programs have one shape whose results are easy to predict. Sensors send heartbeats
// through a random chain of steps to one feature that follows the clock. Each heartbeat is stamped with the simulated time
// at which it is written, so the input shows exactly which deadlines had passed at that moment.
type ClockCase struct {
	Seed    uint64
	Feature clockFeature
	// Chains has the steps between each input topic and the feature.
	Chains     [][]clockStep
	Partitions int32
	// Limit is the time from a heartbeat to its deadline. Idle is the argument of WallClock.
	Limit, Idle time.Duration
	// WrongClock adds a producer whose timestamps are ahead by clockError.
	WrongClock bool
}

type clockFeature string

const (
	byTimers      clockFeature = "timers"
	byTTL         clockFeature = "time-to-live"
	byPunctuation clockFeature = "punctuation"
	byDelay       clockFeature = "delay"
	byWindows     clockFeature = "windows"
	byWaitingJoin clockFeature = "waiting join"
	// byDelayedWindows delays each heartbeat by Limit, and counts it in the next window, downstream of a repartition.
	byDelayedWindows clockFeature = "delayed windows"
	// byEventWindows is like byDelayedWindows, but uses timers, and only a busy partition's event time closes the windows.
	// The other partitions become idle while their timers are still waiting for the clock.
	byEventWindows clockFeature = "delayed windows in event time"
)

type clockStep string

const (
	viaDisorder    clockStep = "disorder" // only as the first step
	viaRepartition clockStep = "repartition"
	viaCall        clockStep = "call"
)

// WithClock returns the case of a seed.
func WithClock(seed uint64) ClockCase {
	random := rand.New(rand.NewPCG(seed, 0xc10c))
	features := []clockFeature{byTimers, byTTL, byPunctuation, byDelay, byWindows, byWaitingJoin, byDelayedWindows, byEventWindows}
	c := ClockCase{
		Seed: seed, Feature: features[seed%uint64(len(features))], Partitions: 1 + random.Int32N(3),
		Limit: time.Duration(1+random.IntN(5)) * time.Second, Idle: time.Duration(random.IntN(2)) * 2 * time.Second,
		Chains: make([][]clockStep, 1+random.IntN(2)),
	}
	switch c.Feature {
	case byWindows, byDelayedWindows:
		c.Idle += time.Millisecond
	case byEventWindows:
		c.Idle += 3 * time.Second
	case byWaitingJoin:
		c.Chains = make([][]clockStep, 2)
	default: // a wrong clock closes windows and ends a join's wait in event time too
		c.WrongClock = random.IntN(3) == 0
	}
	for i := range c.Chains {
		if random.IntN(4) == 0 {
			c.Chains[i] = append(c.Chains[i], viaDisorder)
		}
		for range random.IntN(3) {
			c.Chains[i] = append(c.Chains[i], []clockStep{viaRepartition, viaRepartition, viaCall}[random.IntN(3)])
		}
	}
	return c
}

// A heartbeat's value is "<sensor> <time>". So is a result's, where the time is that of the heartbeat or window.
type heartbeat struct {
	topic  int
	sensor string
	time   int64
}

func (h heartbeat) String() string { return fmt.Sprint(h.sensor, " ", h.time) }

// otherSensor sends the records whose results aren't checked.
const otherSensor = "other"

func clockTopic(n int) string { return fmt.Sprint("in-", n) }

func (c ClockCase) build() *topology.Topology {
	top := topology.New()
	var inputs []*stream
	for i, chain := range c.Chains {
		var opts []topology.SourceOption
		if slices.Contains(chain, viaDisorder) {
			opts = append(opts, topology.Disorder(700*time.Millisecond))
		}
		if c.Feature == byEventWindows {
			opts = append(opts, topology.IdleTimeout(time.Second))
		}
		in := top.From(topology.NewTopic(clockTopic(i), serde.String, serde.String), opts...)
		for j, step := range chain {
			name := fmt.Sprint("step-", i, "-", j)
			switch step {
			case viaRepartition:
				in = bySensor(in, name)
			case viaCall:
				in = in.MapValuesAsync(name, func(_ context.Context, r *record) (string, error) { return r.Value, nil })
			}
		}
		inputs = append(inputs, in)
	}
	c.feature(inputs).To(topology.NewTopic("out", serde.String, serde.String))
	return top
}

func (c ClockCase) feature(inputs []*stream) *stream {
	if c.Feature == byWaitingJoin {
		joined, unmatched := inputs[0].JoinTableWithin("join", inputs[1].ToTable("rows"), c.Limit, func(value, _ string) string { return value })
		return joined.Merge(unmatched.MapValues(func(value string) string { return value + " unmatched" }))
	}
	in := inputs[0]
	if len(inputs) > 1 {
		in = in.Merge(inputs[1:]...)
	}
	clock := topology.WallClock(c.Idle)
	out := newOutput("silent")
	switch c.Feature {
	case byTimers:
		return c.setTimers(in, func(r *record) string { return r.Key })
	case byPunctuation:
		last := topology.NewKeyValueStore("last", serde.String, serde.Int64)
		scan := func(p *topology.ProcessorContext, now time.Time) error {
			var silent []heartbeat
			err := last.Scan(p, func(sensor string, at int64) bool {
				if at+c.Limit.Milliseconds() <= now.UnixMilli() {
					silent = append(silent, heartbeat{sensor: sensor, time: at})
				}
				return true
			})
			for _, h := range silent {
				err = errors.Join(err, last.Delete(p, h.sensor), out.Forward(p, h.sensor, h.String()))
			}
			return err
		}
		return in.Process(topology.Processor[string, string]{
			Stores: []topology.ProcessorStore{last}, Outputs: []topology.ProcessorOutput{out},
			Punctuations: []topology.Punctuation{topology.Every(300*time.Millisecond, scan, clock)},
			Process:      func(p *topology.ProcessorContext, r *record) error { return last.Put(p, r.Key, r.Time.UnixMilli()) },
		}).Output(out)
	case byTTL:
		updates := in.ToTable("last", topology.TTL(c.Limit), clock).Stream()
		return updates.Process(topology.Processor[string, string]{
			Outputs: []topology.ProcessorOutput{out},
			Process: func(p *topology.ProcessorContext, r *record) error {
				if r.Value != "" {
					return nil
				}
				return out.Forward(p, r.Key, heartbeat{sensor: r.Key, time: r.Time.Add(-c.Limit).UnixMilli()}.String())
			},
		}).Output(out)
	case byDelay: // if the clock overtook a record, the record would be due later than it asks for
		delayed := in.Delay("delay", func(r *record) time.Time { return r.Time.Add(c.Limit) }, clock)
		return delayed.MapValuesRecord(func(r *record) (string, error) {
			return heartbeat{sensor: r.Key, time: r.Time.Add(-c.Limit).UnixMilli()}.String(), nil
		})
	case byDelayedWindows:
		delayed := in.Delay("delay", func(r *record) time.Time { return r.Time.Add(c.Limit) }, topology.WallClock(0))
		return countWindows(bySensor(delayed, "delayed"), c.Limit, c.Limit, clock)
	case byEventWindows:
		delayed := c.setTimers(in, func(r *record) string { return r.Value })
		return countWindows(bySensor(delayed, "delayed"), c.Limit, c.Limit)
	default:
		return countWindows(in, c.Limit, 0, clock)
	}
}

func bySensor(in *stream, name string) *stream {
	return in.SelectKey(func(value string) string { return strings.Fields(value)[0] }).Repartition(name)
}

// setTimers emits each heartbeat after Limit, unless a later one with the same timer key has replaced it.
func (c ClockCase) setTimers(in *stream, timerKey func(*record) string) *stream {
	out := newOutput("fired")
	timers := topology.NewTimers("timers", serde.String, serde.String, func(p *topology.ProcessorContext, r *record) error {
		return out.Forward(p, r.Key, r.Value)
	}, topology.WallClock(c.Idle))
	return in.Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{timers}, Outputs: []topology.ProcessorOutput{out},
		Process: func(p *topology.ProcessorContext, r *record) error {
			return timers.Set(p, timerKey(r), r.Time.Add(c.Limit), r.Value)
		},
	}).Output(out)
}

// countWindows emits each sensor's final counts. It names the windows by their start before the given delay.
func countWindows(in *stream, size, delay time.Duration, opts ...topology.WindowOption) *stream {
	out := newOutput("counted")
	counts := in.GroupByKey().Window(topology.Tumbling(size).Grace(0)).Count("counts", append(opts, topology.OnWindowClose())...)
	return counts.Stream().Process(topology.Processor[topology.WindowedKey[string], int64]{
		Outputs: []topology.ProcessorOutput{out},
		Process: func(p *topology.ProcessorContext, r *topology.Record[topology.WindowedKey[string], int64]) error {
			window := heartbeat{sensor: r.Key.Key, time: r.Key.Start - delay.Milliseconds()}
			return out.Forward(p, window.sensor, fmt.Sprint(window, " ", r.Value))
		},
	}).Output(out)
}

// expect returns the results that a run must have, and all that it may have. Any other result means that a deadline has
// overtaken an earlier record.
func (c ClockCase) expect(sent []heartbeat) (required, allowed []string) {
	limit := c.Limit.Milliseconds()
	for i, h := range sent {
		result := h.String()
		switch c.Feature {
		case byDelay:
		case byWindows, byDelayedWindows, byEventWindows:
			inWindow := func(o heartbeat) bool { return o.sensor == h.sensor && o.time/limit == h.time/limit }
			if slices.IndexFunc(sent, inWindow) < i {
				continue
			}
			count := len(slices.DeleteFunc(slices.Clone(sent), func(o heartbeat) bool { return !inWindow(o) }))
			result = fmt.Sprint(h.sensor, " ", h.time/limit*limit, " ", count)
		case byWaitingJoin:
			if h.topic == 1 {
				continue
			}
			if !slices.ContainsFunc(sent, func(row heartbeat) bool { return row.topic == 1 && row.sensor == h.sensor && row.time <= h.time+limit }) {
				result += " unmatched"
			}
		default:
			next := slices.IndexFunc(sent[i+1:], func(o heartbeat) bool { return o.sensor == h.sensor })
			if next >= 0 && sent[i+1+next].time < h.time+limit {
				continue
			}
			// A gap can be missed between two punctuations, or while a wrong clock keeps records from proving the time.
			if next >= 0 && (c.WrongClock || c.Feature == byPunctuation) {
				allowed = append(allowed, result)
				continue
			}
		}
		required = append(required, result)
	}
	return required, append(allowed, required...)
}

// clockRun is a run of a ClockCase.
type clockRun struct {
	ClockCase
	world  *schedule.World
	random *rand.Rand
	sent   []heartbeat
}

// Check runs the case with downtime, crashes and slow tasks. It returns an error if a deadline overtakes an earlier record,
// misses its place among the records, or never takes effect.
func (c ClockCase) Check() error {
	built, err := c.build().Build()
	if err != nil {
		return err
	}
	partitions := map[string]int32{}
	for i := range c.Chains {
		partitions[clockTopic(i)] = c.Partitions
	}
	w, err := schedule.NewWorld(plan.Open(built), partitions, c.Seed, schedule.Options{})
	if err != nil {
		return err
	}
	defer w.Close()
	r := &clockRun{ClockCase: c, world: w, random: rand.New(rand.NewPCG(c.Seed, 0xd07e))}
	w.Start()
	r.live()
	required, allowed := c.expect(r.sent)
	r.await(required)
	results := r.results()
	if err := w.Err(); err != nil {
		return err
	}
	if missing := without(required, results); len(missing) > 0 {
		return fmt.Errorf("the results %q are missing, and %q are unexpected", missing, without(results, allowed))
	}
	if extra := without(results, allowed); len(extra) > 0 {
		return fmt.Errorf("a deadline has overtaken an earlier record, or took effect twice: %q", extra)
	}
	return nil
}

// live sends the heartbeats, while the app is alternately running and down.
func (r *clockRun) live() {
	for range 2 + r.random.IntN(4) {
		isDown := r.random.IntN(2) == 0
		for range 5 + r.random.IntN(25) {
			r.world.Suspend(time.Duration(2+r.random.Int64N(r.Limit.Milliseconds()/3)) * time.Millisecond)
			sensor := r.random.IntN(4)
			h := heartbeat{topic: r.random.IntN(len(r.Chains)), sensor: "s" + strconv.Itoa(sensor), time: r.world.Now().UnixMilli()}
			if r.WrongClock { // it changes the order between topics, but not within one
				h.topic = sensor % len(r.Chains)
			}
			r.sent = append(r.sent, h)
			r.write(h)
			if r.WrongClock && r.random.IntN(20) == 0 {
				r.write(heartbeat{topic: h.topic, sensor: otherSensor, time: h.time + clockError.Milliseconds()})
			}
			for n := r.random.IntN(4); n > 0 && !isDown; n-- {
				r.world.Round()
			}
		}
		if !isDown && r.random.IntN(2) == 0 {
			r.world.Settle(0)
		} else if isDown && r.random.IntN(2) == 0 {
			r.world.Restart()
		}
	}
}

const clockError = 50 * time.Minute

// longestWait returns how long the deadlines may take after the last heartbeat.
//
// A record from a wrong clock carries its partition's time along. The following heartbeats are then ordered after the records
// of all other partitions, up to that time. They must wait for those if a source has Disorder and its time keeps advancing.
func (c ClockCase) longestWait(timeAdvances bool) time.Duration {
	steps := slices.Concat(c.Chains...)
	mergesPartitions := len(c.Chains) > 1 || (c.Partitions > 1 && slices.Contains(steps, viaRepartition))
	if c.WrongClock && slices.Contains(steps, viaDisorder) && mergesPartitions && timeAdvances {
		return clockError + 3*time.Minute
	}
	return 3 * time.Minute
}

// await runs the app until it has emitted the required results. In half of the runs, the input never pauses meanwhile.
func (r *clockRun) await(required []string) {
	keepsWriting := r.random.IntN(2) == 0 && r.Feature != byWindows && r.Feature != byDelayedWindows // windows wait until their input is idle
	timeAdvances := keepsWriting && slices.Contains(slices.Concat(r.Chains...), viaDisorder) && r.random.IntN(2) == 0
	if r.Feature == byEventWindows {
		keepsWriting = true
		timeAdvances = true
	}
	began := r.world.Now()
	for r.world.Now().Sub(began) < r.longestWait(timeAdvances) && r.world.Err() == nil && len(without(required, r.results())) > 0 {
		if !keepsWriting {
			r.world.Settle(10 * time.Second)
			continue
		}
		at := began // event time stands still, so only the clock can pass the deadlines
		if timeAdvances {
			at = r.world.Now()
		}
		for topic := range r.Chains {
			r.write(heartbeat{topic: topic, sensor: otherSensor, time: at.UnixMilli()})
		}
		r.world.Step()
	}
	r.world.Settle(0)
}

func (r *clockRun) write(h heartbeat) {
	partition := client.PartitionOf([]byte(h.sensor), r.Partitions)
	r.world.Write(clockTopic(h.topic), partition, plan.Record{Timestamp: h.time, Key: []byte(h.sensor), Value: []byte(h.String())})
}

func (r *clockRun) results() (all []string) {
	for _, result := range slices.Concat(r.world.Topics["out"]...) {
		if string(result.Key) != otherSensor {
			all = append(all, string(result.Value))
		}
	}
	return all
}

// without returns list after removing one occurrence of each element of other.
func without(list, other []string) []string {
	list = slices.Clone(list)
	for _, s := range other {
		if i := slices.Index(list, s); i >= 0 {
			list = slices.Delete(list, i, i+1)
		}
	}
	return list
}
