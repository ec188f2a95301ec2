package topology_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// With two encodings, a join would work with one partition and miss most rows with several.
func TestKeysThatMeetNeedTheSameSerde(t *testing.T) {
	customers := topology.NewTopic("customers", serde.JSON[string](), serde.String)
	build := func(opts ...topology.RepartitionOption) error {
		top := topology.New()
		top.From(in).SelectKey(strings.ToLower).Repartition("by-customer", opts...).JoinTable(top.From(customers).ToTable("rows"), keepFirst).To(out)
		_, err := top.Build()
		return err
	}
	const want = `operator "by-customer": its keys must match those of topic "customers", but are encoded as string and not as json(string)`
	if err := build(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	if err := build(topology.KeySerde(customers.Key)); err != nil {
		t.Error(err)
	}
}

// The results of a foreign-key join are partitioned by its own topic of responses.
func TestResultsOfForeignJoinNeedTheSameSerde(t *testing.T) {
	build := func(keys topology.Serde[string]) error {
		top := topology.New()
		customers := top.From(topology.NewTopic("customers", serde.JSON[string](), serde.String)).ToTable("customer-rows")
		payments := top.From(topology.NewTopic("payments", keys, serde.String)).ToTable("payment-rows")
		top.From(in).ToTable("orders").JoinForeign("joined", customers, strings.ToLower, keepFirst).Join(payments, keepFirst).To(out)
		_, err := top.Build()
		return err
	}
	if err := build(serde.String); err != nil {
		t.Error(err)
	}
	const want = `its keys must match those of topic "payments"`
	if err := build(serde.JSON[string]()); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// After re-keying without a repartition, a key's state would be split across tasks. A stateless processor can run
// anywhere.
func TestProcessorWithStateWorksByKey(t *testing.T) {
	store := topology.NewKeyValueStore("seen", serde.String, serde.Int64)
	nothing := func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil }
	build := func(before func(*topology.Topology) *topology.Stream[string, string], stores ...topology.ProcessorStore) (*topology.Plan, error) {
		top := topology.New()
		before(top).Process(topology.Processor[string, string]{Process: nothing, Stores: stores})
		return top.Build()
	}
	lower := func(top *topology.Topology) *topology.Stream[string, string] {
		return top.From(in).SelectKey(strings.ToLower)
	}
	for _, state := range []topology.ProcessorStore{store, topology.NewTimers("due", serde.String, serde.String, nothing)} {
		if _, err := build(lower, state); err == nil || !strings.Contains(err.Error(), `"in.select-key" changed the keys, so a repartition topic is needed`) {
			t.Errorf("%T: got %v", state, err)
		}
		if _, err := build(func(top *topology.Topology) *topology.Stream[string, string] { return lower(top).Repartition("lower") }, state); err != nil {
			t.Error(err)
		}
	}
	if _, err := build(lower); err != nil {
		t.Error(err)
	}
	p, err := build(func(top *topology.Topology) *topology.Stream[string, string] {
		return top.From(in, topology.PartitionedBy(topology.OtherHash))
	}, store)
	if err != nil || !strings.Contains(p.Describe(), "in.repartition") {
		t.Errorf("PartitionedBy does not repartition: %v", err)
	}
}

func TestInputsThatMeetNeedTheSameKeySerde(t *testing.T) {
	quoted := serde.JSON[string]()
	build := func(key topology.Serde[string], repartition bool) error {
		top := topology.New()
		orders := top.From(in)
		if repartition {
			orders = orders.Repartition("by-customer", topology.KeySerde(key))
		}
		orders.JoinTable(top.From(topology.NewTopic("customers", key, serde.String)).ToTable("rows"), keepFirst).To(out)
		_, err := top.Build()
		return err
	}
	if err := build(quoted, false); err == nil || strings.Count(err.Error(), "so equal keys would land in different partitions") != 1 {
		t.Errorf("got %v, want one mistake about the partitions", err)
	}
	if err := build(quoted, true); err != nil {
		t.Errorf("with a repartition: %v", err)
	}
	if err := build(serde.WithName(serde.String.Name(), quoted), false); err != nil {
		t.Errorf("with the same name: %v", err)
	}
}

// An output with SameKeys needs no repartition, so it must not let any other key through, not even by way of a timer.
func TestOutputWithSameKeys(t *testing.T) {
	out := topology.NewOutput("out", serde.String, serde.String).SameKeys()
	timers := topology.NewTimers("timers", serde.String, serde.String, func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
		return out.Forward(c, r.Key, r.Value)
	})
	top := topology.New()
	top.From(in).Process(topology.Processor[string, string]{
		Stores: []topology.ProcessorStore{timers}, Outputs: []topology.ProcessorOutput{out},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, string]) error {
			when, key, _ := strings.Cut(r.Value, " ")
			if when == "later" {
				return timers.Set(c, key, r.Time.Add(time.Millisecond), "")
			}
			r.Key = key // which must not deceive the check
			return out.Forward(c, r.Key, "")
		},
	}).Output(out).GroupByKey().Count("n").To(counts)

	d := newDriver(t, top)
	d.send("in", rec("a", "later a", 1), rec("a", "now a", 5))
	d.commit()
	d.expect("counts: a=#2 @5")
	for _, value := range []string{"now b", "later b"} {
		if err := newDriver(t, top).try("in", rec("a", value, 1)); err == nil || !strings.Contains(err.Error(), "remove SameKeys") {
			t.Errorf("%s: got %v", value, err)
		}
	}
}
