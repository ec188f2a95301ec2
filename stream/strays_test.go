package stream_test

import (
	"errors"
	"fmt"
	"hash/adler32"
	"hash/crc32"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology"
)

// placer chooses one of four partitions.
type placer func(key []byte) int32

func byMurmur2(key []byte) int32 { return client.PartitionOf(key, 4) }
func byCRC(key []byte) int32     { return int32(crc32.ChecksumIEEE(key) % 4) }
func byAdler(key []byte) int32   { return int32(adler32.Checksum(key) % 4) }
func astray(key []byte) int32    { return (byMurmur2(key) + 1) % 4 }

// strayShop is an app that looks up each order's city.
type strayShop struct {
	*cluster
	cities, orders, parcels string
	// rekeys sends the orders through a repartition.
	rekeys bool
	// onOrder is called for each lookup, unless it is nil.
	onOrder func(order string)
	// second is the event time of the last write.
	second int64
}

func newStrayShop(t *testing.T) *strayShop {
	t.Parallel()
	c := newCluster(t)
	return &strayShop{cluster: c, cities: c.topic("cities", 4), orders: c.topic("orders", 4), parcels: c.topic("parcels", 1)}
}

// program declares a partitioner for the given topics. Its error policy must not get to see a stray.
func (s *strayShop) program(declared ...string) *topology.Plan {
	return s.version(1, declared...)
}

func (s *strayShop) version(version int, declared ...string) *topology.Plan {
	top := topology.New()
	from := func(topic string) texts {
		options := []topology.SourceOption{topology.OnError(topology.Skip())}
		if slices.Contains(declared, topic) {
			options = append(options, topology.PartitionedBy(topology.OtherHash))
		}
		return top.From(textTopic(topic), options...)
	}
	cityOf := from(s.cities).ToTable("city-of-customer", topology.Version(version))
	orders := from(s.orders)
	if s.rekeys {
		orders = orders.Repartition("by-customer")
	}
	orders.LeftJoinTable(cityOf, func(order, city string, _ bool) string {
		if s.onOrder != nil {
			s.onOrder(order)
		}
		return order + " to " + city
	}).To(textTopic(s.parcels))
	return build(s.t, top)
}

// place writes a value for each customer in [from, to), a second after the previous write.
func (s *strayShop) place(topic string, by placer, value string, from, to int) {
	s.t.Helper()
	s.placeCopies(topic, func(key []byte) []int32 { return []int32{by(key)} }, value, from, to)
}

// placeHeartbeat writes the same record to every partition, without a header.
func (s *strayShop) placeHeartbeat(topic string, customer int) {
	s.t.Helper()
	s.placeCopies(topic, func([]byte) []int32 { return []int32{0, 1, 2, 3} }, "tick", customer, customer+1)
}

func (s *strayShop) placeCopies(topic string, partitionsOf func(key []byte) []int32, value string, from, to int) {
	s.t.Helper()
	s.second++
	p := must(s.client.NewProducer(s.t.Context(), client.ProducerConfig{}))(s.t)
	defer p.Close()
	out := must(p.Topic(s.t.Context(), topic))(s.t)
	var failed []error
	for n := from; n < to; n++ {
		key := fmt.Append(nil, "c", n)
		for _, partition := range partitionsOf(key) {
			failed = append(failed, out.Append(partition, 1000*s.second, key, []byte(value), nil))
		}
	}
	if err := errors.Join(append(failed, p.Flush(s.t.Context()))...); err != nil {
		s.t.Fatal(err)
	}
}

// awaitProcessed waits until the app has processed all input, and fails if the app stops at a stray instead.
func (s *strayShop) awaitProcessed(app *running) {
	s.t.Helper()
	await.True(s.t, "the app runs", func() bool {
		if len(app.done) > 0 {
			s.t.Fatal("the app has ended: ", app.wait())
		}
		return app.State() == stream.Running
	})
	if err := app.EndInput(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

// expect compares the whole output with groups of parcels.
func (s *strayShop) expect(groups ...[]string) {
	s.t.Helper()
	var got []string
	err := s.client.ReadTopic(s.t.Context(), s.parcels, func(r *plan.Record) error {
		got = append(got, fmt.Sprintf("%s: %s", r.Key, r.Value))
		return nil
	})
	want := slices.Concat(groups...)
	slices.Sort(got)
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) {
		s.t.Fatalf("the output is %q with error %v, want %q", got, err, want)
	}
}

// parcelsOf returns the same parcel for each customer in [from, to).
func parcelsOf(parcel string, from, to int) (parcels []string) {
	for n := from; n < to; n++ {
		parcels = append(parcels, fmt.Sprintf("c%d: %s", n, parcel))
	}
	return parcels
}

// awaitStray waits until a process has stopped at a record of a topic, and returns its advice.
func (r *running) awaitStray(topic string) (advice string) {
	r.t.Helper()
	await.True(r.t, "the app stops at a stray in "+topic, func() bool {
		for _, p := range r.Health().Problems {
			if p.Kind == "misplaced-keys" && p.Subject == topic && p.Severity == "critical" {
				advice = p.Detail
			}
		}
		return advice != ""
	})
	return advice
}

// topicsToDeclare returns the topics whose From the advice says to edit.
func topicsToDeclare(t *testing.T, advice string) []string {
	t.Helper()
	edit := regexp.MustCompile(`add topology.PartitionedBy\(topology.OtherHash\) to \w+ From of (?:topic|the topics) (.*?),`).FindStringSubmatch(advice)
	if edit == nil {
		t.Fatalf("the advice has no edit: %s", advice)
	}
	return strings.Split(edit[1], " and ")
}

// skipAsAdvised does what the command in the advice does.
func (c *cluster) skipAsAdvised(advice string) {
	c.t.Helper()
	args := regexp.MustCompile("`leat app skip (\\S+) (\\S+) (\\d+) (\\d+)-(\\d+)`").FindStringSubmatch(advice)
	if args == nil {
		c.t.Fatalf("the advice has no command: %s", advice)
	}
	number := func(text string) int64 { return must(strconv.ParseInt(text, 10, 64))(c.t) }
	c.skip(args[1], plantopic.Skip{Topic: args[2], Partition: int32(number(args[3])), First: number(args[4]), Last: number(args[5])})
}

// forgetKeyNotes leaves the app's plan topic as Leat 0.3 would have written it.
func (c *cluster) forgetKeyNotes() {
	c.t.Helper()
	app := c.prefix + "app"
	for name := range must(plantopic.ReadNotes(c.t.Context(), c.client, app, app+"/keys/"))(c.t) {
		if err := plantopic.Write(c.t.Context(), c.client, app, app+"/keys/"+name, nil, time.Now()); err != nil {
			c.t.Fatal(err)
		}
	}
}

// A second producer places its orders differently. After the advised edit, every order has its city, once.
func TestJoinStopsAtOrdersOfAnotherPartitioner(t *testing.T) {
	for name, test := range map[string]struct {
		first, second placer
		customers     int
	}{
		"CRC-32 after murmur2": {byMurmur2, byCRC, 40},
		"murmur2 after CRC-32": {byCRC, byMurmur2, 40},
		"three customers":      {byMurmur2, astray, 3},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "CRC-32 after murmur2" {
				slow.Extra(t)
			}
			s := newStrayShop(t)
			app := s.start(s.program(), nil)
			app.reach(stream.Running)
			s.place(s.cities, test.first, "Oslo", 0, test.customers)
			s.place(s.orders, test.first, "tea", 0, test.customers)
			s.awaitProcessed(app)
			s.place(s.orders, test.second, "milk", 0, test.customers)
			advice := app.awaitStray(s.orders)
			s.place(s.cities, test.first, "Rome", 0, test.customers)
			if err := app.EndInput(t.Context()); err == nil || !strings.Contains(err.Error(), "PartitionedBy") {
				t.Errorf("ending the input returns %v", err)
			}
			app.stopped()

			s.awaitProcessed(s.start(s.program(topicsToDeclare(t, advice)...), nil))
			s.expect(parcelsOf("tea to Oslo", 0, test.customers), parcelsOf("milk to Oslo", 0, test.customers))
		})
	}
}

// Both of a join's inputs get a producer with another partitioner, and so does an aggregation's.
func TestAdviceNamesEveryTopicWithStrays(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	returns := s.topic("returns", 4)
	program := func(declared ...string) *topology.Plan {
		top := topology.New()
		from := func(topic string) texts {
			if slices.Contains(declared, topic) {
				return top.From(textTopic(topic), topology.PartitionedBy(topology.OtherHash))
			}
			return top.From(textTopic(topic))
		}
		cityOf := from(s.cities).ToTable("city-of-customer")
		from(s.orders).JoinTable(cityOf, func(order, city string) string { return order + " to " + city }).To(textTopic(s.parcels))
		from(returns).GroupByKey().Reduce("returned", concatenate).To(textTopic(s.parcels))
		return build(t, top)
	}
	s.place(s.cities, byMurmur2, "Oslo", 0, 40)
	s.place(returns, byMurmur2, "a", 0, 10)
	app := s.start(program(), nil)
	s.awaitProcessed(app)
	app.stopped()
	s.place(s.cities, byCRC, "Rome", 40, 80)
	s.place(s.orders, byCRC, "tea", 0, 80)
	s.place(returns, astray, "b", 0, 10)

	app = s.start(program(), nil)
	advice := app.awaitStray(returns)
	topics := topicsToDeclare(t, advice)
	if !slices.Equal(topics, []string{s.cities, s.orders, returns}) || !strings.Contains(advice, "without a loss") {
		t.Fatalf("the advice is %s", advice)
	}
	app.stopped()
	s.awaitProcessed(s.start(program(topics...), nil))
	s.expect(parcelsOf("tea to Oslo", 0, 40), parcelsOf("tea to Rome", 40, 80), parcelsOf("a", 0, 10), parcelsOf("ab", 0, 10))
}

// The tasks that would miss the row never read it. It lies in a backlog, behind a row that waits for its turn.
func TestJoinStopsAtARowInAnotherTask(t *testing.T) {
	slow.Extra(t)
	for _, rekeys := range []bool{false, true} {
		t.Run(fmt.Sprint("rekeys=", rekeys), func(t *testing.T) {
			s := newStrayShop(t)
			s.rekeys = rekeys
			s.place(s.cities, byMurmur2, "Oslo", 0, 40)
			app := s.start(s.program(), nil)
			s.awaitProcessed(app)
			app.stopped()
			s.deleteAllRecords(s.cities) // so that a rebuild would lose the table

			s.place(s.cities, byMurmur2, strings.Repeat("x", 4000), 100, 500)
			s.place(s.cities, astray, "Rome", 40, 41)
			s.place(s.orders, byMurmur2, "tea", 0, 41)
			s.place(s.cities, byMurmur2, "Bern", 0, 40)
			old := s.start(s.program(), nil)
			advice := old.awaitStray(s.cities)
			s.expect()

			next := s.start(s.program(topicsToDeclare(t, advice)...), nil)
			await.True(t, "the new version is ready", func() bool { return next.Ready() == nil || len(next.done) > 0 })
			old.stop()
			s.awaitProcessed(next)
			s.expect(parcelsOf("tea to Oslo", 0, 40), parcelsOf("tea to Rome", 40, 41))
		})
	}
}

// The table is ahead of the order, so the merge doesn't wait. The task with the stray is busy, and doesn't fetch it.
func TestLookupWaitsForTheCheckOfABusyTable(t *testing.T) {
	slow.Extra(t)
	for _, processes := range []int{1, 2} {
		t.Run(fmt.Sprint("processes=", processes), func(t *testing.T) {
			s := newStrayShop(t)
			var isBusy atomic.Bool
			release := make(chan struct{})
			resume := sync.OnceFunc(func() { close(release) })
			defer resume()
			s.onOrder = func(order string) {
				if order == "slow" {
					isBusy.Store(true)
					<-release
				}
			}
			var apps []*running
			for range processes {
				apps = append(apps, s.start(s.program(), func(cfg *stream.Config) { cfg.Workers = 4 }))
			}
			await.True(t, "the processes share the tasks", func() bool {
				return !slices.ContainsFunc(apps, func(app *running) bool { return len(app.Health().Tasks) != 4/processes })
			})
			customerIn := func(partition int32) (n int) {
				for byMurmur2(fmt.Append(nil, "c", n)) != partition {
					n++
				}
				return n
			}
			mover := customerIn(1)
			other := customerIn(2)
			s.place(s.cities, byMurmur2, "Oslo", 0, 40)
			s.second = 20
			s.placeCopies(s.cities, func(key []byte) []int32 {
				return slices.DeleteFunc([]int32{byMurmur2(key)}, func(partition int32) bool { return partition != 1 })
			}, "Bern", 100, 140)
			s.second = 1
			s.place(s.orders, byMurmur2, "tea", mover, mover+1)
			s.awaitRows(s.parcels, map[string]string{fmt.Sprint("c", mover): "tea to Oslo"})
			s.place(s.orders, byMurmur2, "slow", other, other+1)
			await.True(t, "the task is busy", isBusy.Load)

			s.place(s.cities, astray, "Rome", mover, mover+1)
			s.place(s.orders, byMurmur2, "milk", mover, mover+1)
			for _, app := range apps {
				app.awaitStray(s.cities)
			}
			resume()
			for _, app := range apps {
				app.stopped()
			}
			s.expect(parcelsOf("tea to Oslo", mover, mover+1), parcelsOf("slow to Oslo", other, other+1))
		})
	}
}

// All processes stop, and continue after a skip. A rebuild skips the same record.
func TestOperatorSkipsAStray(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	apps := []*running{s.start(s.program(), nil), s.start(s.program(), nil)}
	await.True(t, "both processes have tasks", func() bool { return len(apps[0].Health().Tasks) == 2 && len(apps[1].Health().Tasks) == 2 })
	s.place(s.cities, byMurmur2, "Oslo", 0, 40)
	s.awaitProcessed(apps[0])
	for _, topic := range []string{s.orders, s.cities} {
		s.place(topic, astray, "stray", 7, 8)
		apps[0].awaitStray(topic)
		advice := apps[1].awaitStray(topic)
		s.place(s.orders, byMurmur2, "after "+topic, 0, 40)
		s.skipAsAdvised(advice)
		await.True(t, "the processes continue", func() bool { return apps[0].EndInput(t.Context()) == nil && apps[1].EndInput(t.Context()) == nil })
	}
	s.expect(parcelsOf("after "+s.orders+" to Oslo", 0, 40), parcelsOf("after "+s.cities+" to Oslo", 0, 40))
	apps[0].stopped()
	apps[1].stopped()

	// With the repartition, the skipped row would replace the customer's city.
	s.awaitProcessed(s.start(s.version(2, s.cities), nil))
	s.place(s.orders, byMurmur2, "tea", 7, 8)
	s.awaitRows(s.parcels, func() map[string]string {
		rows := map[string]string{}
		for n := range 40 {
			rows[fmt.Sprint("c", n)] = "after " + s.cities + " to Oslo"
		}
		rows["c7"] = "tea to Oslo"
		return rows
	}())
}

// A deploy makes a table of a topic that the app has only copied, and one row is too far back for the sample.
// Either remedy completes the deploy.
func TestRebuildChecksEveryKey(t *testing.T) {
	slow.Extra(t)
	for _, remedy := range []string{"edit", "skip"} {
		t.Run(remedy, func(t *testing.T) {
			s := newStrayShop(t)
			s.place(s.cities, byMurmur2, "Oslo", 1, 1000)
			s.place(s.cities, astray, "Rome", 0, 1)
			old := s.start(planOf(t, func(from func(string) texts) {
				from(s.orders).To(textTopic(s.parcels))
				from(s.cities).To(textTopic(s.topic("copies", 1)))
			}), nil)
			s.place(s.orders, byMurmur2, "plain", 0, 2)
			s.awaitProcessed(old)

			deploy := s.start(s.program(), nil)
			await.True(t, "the deploy fails", func() bool { return len(deploy.done) > 0 })
			err := deploy.wait()
			if err == nil || !strings.Contains(err.Error(), "the rebuild has stopped before the record at "+s.cities) {
				t.Fatalf("the deploy ends with %v", err)
			}
			s.place(s.orders, byMurmur2, "plain", 2, 3)
			s.awaitProcessed(old)
			old.stopped()

			next := s.program(topicsToDeclare(t, err.Error())...)
			city := "Rome"
			if remedy == "skip" {
				s.skipAsAdvised(err.Error())
				next = s.program()
				city = ""
			}
			app := s.start(next, nil)
			s.awaitProcessed(app)
			s.place(s.orders, byMurmur2, "tea", 0, 2)
			s.awaitProcessed(app)
			s.expect(parcelsOf("plain", 0, 3), parcelsOf("tea to "+city, 0, 1), parcelsOf("tea to Oslo", 1, 2))
		})
	}
}

// Nobody knows this partitioner, and heartbeats go to every partition.
func TestJoinOfASharedPartitioner(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	app := s.start(s.program(), nil)
	app.reach(stream.Running)
	s.place(s.cities, byAdler, "Oslo", 0, 600)
	s.place(s.orders, byAdler, "tea", 0, 600)
	w := must(stream.NewWriter(s.config(), textTopic(s.cities)))(t)
	defer w.Close()
	if err := w.WriteToAll(t.Context(), &topology.Record[string, string]{Key: "tick", Time: time.Unix(s.second, 0)}); err != nil {
		t.Fatal(err)
	}
	s.awaitProcessed(app)
	s.expect(parcelsOf("tea to Oslo", 0, 600))
	s.place(s.orders, byMurmur2, "milk", 0, 600)
	if topics := topicsToDeclare(t, app.awaitStray(s.orders)); len(topics) != 2 {
		t.Errorf("the advice names %q, but both topics need a repartition", topics)
	}
}

// Strays from before the upgrade don't stop the app, whether it has processed them or not. New ones do.
func TestStraysFromBeforeTheUpgrade(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	s.place(s.cities, byMurmur2, "Oslo", 0, 40)
	app := s.start(s.program(), nil)
	s.awaitProcessed(app)
	app.stopped()
	s.forgetKeyNotes()
	s.place(s.cities, astray, "Rome", 3, 4)
	s.place(s.orders, astray, "old", 10, 20)

	app = s.start(s.program(), nil)
	s.awaitProcessed(app)
	s.place(s.orders, byMurmur2, "tea", 0, 40)
	s.awaitProcessed(app)
	s.place(s.orders, astray, "new", 10, 20)
	app.awaitStray(s.orders)
	s.expect(parcelsOf("old to ", 10, 20), parcelsOf("tea to Oslo", 0, 40))
}

// Some customers come from another producer, and a writer from Leat 0.3 sends heartbeats. Only a key in two partitions is a fault.
func TestAggregationStopsOnlyAtASplitKey(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	top := topology.New()
	top.From(textTopic(s.orders)).GroupByKey().Reduce("all", concatenate).To(textTopic(s.parcels))
	app := s.start(build(t, top), nil)
	s.place(s.orders, byMurmur2, "a", 0, 40)
	s.awaitProcessed(app)
	s.place(s.orders, byMurmur2, "a", 40, 80)
	s.place(s.orders, astray, "b", 80, 90)
	s.placeHeartbeat(s.orders, 1000)
	s.awaitProcessed(app)
	s.expect(parcelsOf("a", 0, 80), parcelsOf("b", 80, 90), slices.Repeat(parcelsOf("tick", 1000, 1001), 4))
	s.place(s.orders, astray, "c", 79, 80)
	if advice := app.awaitStray(s.orders); !strings.Contains(advice, "earlier keys") {
		t.Errorf("the advice is %s", advice)
	}
}

// A new app finds unmarked heartbeats in a long backlog. It saves how far it has checked that backlog.
func TestJoinOfABacklogWithUnmarkedHeartbeats(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	s.place(s.cities, byMurmur2, "Oslo", 0, 1000)
	s.placeHeartbeat(s.cities, -1)
	s.place(s.cities, byMurmur2, "Bern", 1000, 150_000)
	s.place(s.orders, byMurmur2, "tea", 0, 40)
	s.awaitProcessed(s.start(s.program(), nil))
	s.expect(parcelsOf("tea to Oslo", 0, 40))
	await.True(t, "a note has the checked offsets", func() bool {
		app := s.prefix + "app"
		return len(must(plantopic.ReadNotes(t.Context(), s.client, app, app+"/keys/"+s.cities+"/checked"))(t)) == 1
	})
}

// The edit keeps the store, so it needs neither the earlier input nor a new output.
func TestAggregationStopsWhenAProducerSwitchesHashes(t *testing.T) {
	slow.Extra(t)
	s := newStrayShop(t)
	program := func(options ...topology.SourceOption) *topology.Plan {
		top := topology.New()
		top.From(textTopic(s.orders), options...).GroupByKey().Reduce("all", concatenate).To(textTopic(s.parcels))
		return build(t, top)
	}
	app := s.start(program(), nil)
	s.place(s.orders, byMurmur2, "a", 0, 5)
	s.awaitProcessed(app)
	s.deleteAllRecords(s.orders)
	s.place(s.orders, astray, "b", 0, 5)
	if advice := app.awaitStray(s.orders); !strings.Contains(advice, "without a loss") {
		t.Errorf("the advice is %s", advice)
	}
	app.stopped()
	s.awaitProcessed(s.start(program(topology.PartitionedBy(topology.OtherHash)), nil))
	got := map[string][]string{}
	err := s.client.ReadTopic(t.Context(), s.parcels, func(r *plan.Record) error {
		got[string(r.Key)] = append(got[string(r.Key)], string(r.Value))
		return nil
	})
	isWrong := func(values []string) bool { return !slices.Equal(values, []string{"a", "ab"}) }
	if err != nil || len(got) != 5 || slices.ContainsFunc(slices.Collect(maps.Values(got)), isWrong) {
		t.Errorf("the output is %q with error %v", got, err)
	}
}
