package generate

import (
	"cmp"
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type (
	output = topology.Output[string, string]
	timers = topology.Timers[string, string]
)

func newOutput(name string) *output { return topology.NewOutput(name, serde.String, serde.String) }

// processValues implements FlatMapValues with a processor.
func (s *step) processValues(in *stream, opts []topology.Option) *stream {
	return in.ProcessValues(topology.ValuesProcessor[string, string, string]{
		Process: func(_ *topology.ProcessorContext, r *record, forward func(string) error) error {
			if !r.HasValue() {
				return nil
			}
			err := s.check(r.Value)
			for _, value := range s.Values(r.Value) {
				if err == nil {
					err = forward(value)
				}
			}
			return err
		},
	}, opts...)
}

func (s *step) retime(in *stream) *stream {
	out := newOutput("retimed").SameKeys()
	return in.Process(topology.Processor[string, string]{
		Outputs: []topology.ProcessorOutput{out},
		Process: func(c *topology.ProcessorContext, r *record) error {
			moved := *r
			moved.Time = time.UnixMilli(max(0, r.Time.UnixMilli()+s.Span)).UTC()
			return out.ForwardRecord(c, &moved)
		},
	}, s.options()...).Output(out)
}

// forward emits a value, or null for "".
func forward(c *topology.ProcessorContext, out *output, key, value string) error {
	if value == "" {
		return out.ForwardNull(c, key)
	}
	return out.Forward(c, key, value)
}

// processorStore is either a key-value store or a versioned store. The versioned store uses the same timestamp for
// every write, so that both behave alike.
type processorStore struct {
	rows     *topology.KeyValueStore[string, string]
	versions *topology.VersionedStore[string, string]
}

// processor holds the store, outputs and timers of a Process step.
type processor struct {
	*processorStore
	outputs [2]*output
	timers  [2]*timers
}

func (s *step) process(in *stream) *stream {
	p := &processor{processorStore: s.built[s.Shares].store, outputs: [2]*output{newOutput("first").SameKeys(), newOutput("second").SameKeys()}}
	var migrations []topology.StoreOption
	var timerOptions []topology.TimerOption
	for _, m := range s.migrations(2) {
		migrations = append(migrations, m)
		timerOptions = append(timerOptions, m)
	}
	switch {
	case s.Shares > 0:
	case s.TTL == 0 && s.choose(4) == 1:
		p.processorStore = &processorStore{versions: topology.NewVersionedStore(s.name+"-store", serde.String, serde.String, history, migrations...).SameKeys()}
	default:
		p.processorStore = &processorStore{rows: topology.NewKeyValueStore(s.name+"-store", serde.String, serde.String, storeOptions[topology.TableOption](s)...).SameKeys()}
	}
	s.store = p.processorStore
	stores := []topology.ProcessorStore{p.rows}
	if p.rows == nil {
		stores[0] = p.versions
	}
	for i := 0; i < 2 && s.Span > 0; i++ {
		p.timers[i] = topology.NewTimers(fmt.Sprint(s.name, "-timers-", i), serde.String, serde.String, func(c *topology.ProcessorContext, r *record) error {
			call := &call{processor: p, c: c, key: r.Key}
			s.OnTimer(call, r.Value, r.Time.UnixMilli())
			return call.err
		}, timerOptions...).SameKeys()
		stores = append(stores, p.timers[i])
	}
	port := func(port int) func(*topology.ProcessorContext, *record) error {
		return func(c *topology.ProcessorContext, r *record) error {
			call := &call{processor: p, c: c, key: r.Key}
			if r.HasKey() {
				s.OnRecord(call, port, r.Value, r.Time.UnixMilli())
			}
			return call.err
		}
	}
	var processed *topology.Processed
	outputs := []topology.ProcessorOutput{p.outputs[0], p.outputs[1]}
	if len(s.In) == 1 {
		processed = in.Process(topology.Processor[string, string]{Process: port(0), Stores: stores, Outputs: outputs}, s.options()...)
	} else {
		pair := topology.PairProcessor[string, string, string]{First: port(0), Second: port(1), Stores: stores, Outputs: outputs}
		processed = in.ProcessPair(s.from(1).stream, pair, s.options()...)
	}
	s.side = func() *stream { return processed.Output(p.outputs[1]) }
	return processed.Output(p.outputs[0])
}

// call implements model.Processor for one record or timer. It keeps the first error.
type call struct {
	*processor
	c   *topology.ProcessorContext
	key string
	err error
}

func (c *call) keep(err error) { c.err = cmp.Or(c.err, err) }

func (c *call) Get() string {
	if c.rows == nil {
		version, _, err := c.versions.Get(c.c, c.key)
		c.keep(err)
		return version.Value
	}
	value, _, err := c.rows.Get(c.c, c.key)
	c.keep(err)
	return value
}

func (c *call) Put(value string) {
	var err error
	at := time.UnixMilli(1)
	switch {
	case c.rows == nil && value == "":
		_, err = c.versions.Delete(c.c, c.key, at)
	case c.rows == nil:
		_, err = c.versions.Put(c.c, c.key, value, at)
	case value == "":
		err = c.rows.Delete(c.c, c.key)
	default:
		err = c.rows.Put(c.c, c.key, value)
	}
	c.keep(err)
}

func (c *call) Forward(output int, value string) {
	c.keep(forward(c.c, c.outputs[output], c.key, value))
}

func (c *call) Set(timers int, at int64, value string) {
	c.keep(c.timers[timers].Set(c.c, c.key, time.UnixMilli(at), value))
}

func (c *call) Cancel(timers int) { c.keep(c.timers[timers].Cancel(c.c, c.key)) }

func (c *call) When(timers int) int64 {
	at, set, err := c.timers[timers].When(c.c, c.key)
	c.keep(err)
	if !set {
		return -1
	}
	return at.UnixMilli()
}
