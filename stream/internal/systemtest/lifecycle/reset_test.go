package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// hourly writes each hour's count under the key version, as "hour:count". A value is its event time in minutes.
func hourly(version string, grace time.Duration) *topology.Topology {
	eventTime := func(value string) time.Time {
		minutes, _ := strconv.ParseInt(value, 10, 64)
		return time.Unix(60*minutes, 0)
	}
	t := topology.New()
	t.From(in, topology.EventTime(eventTime)).GroupBy("all", func(string) string { return version }).
		Window(topology.Tumbling(time.Hour).Grace(grace)).Count("hours", topology.OnWindowClose()).Stream().
		Map(func(k topology.WindowedKey[string], n int64) (string, string) {
			return k.Key, fmt.Sprint(k.Start/time.Hour.Milliseconds(), ":", n)
		}).To(out)
	return t
}

// sendMinutes writes input for hourly. Its Kafka timestamps are years after its event times.
func (c *cluster) sendMinutes(partition int32, minutes ...int) {
	var records []plan.Record
	for _, minute := range minutes {
		records = append(records, rawRecord(fmt.Sprint("key ", partition), fmt.Sprint(minute), 1e12))
	}
	c.write(client.Partition{Topic: in.Name, Partition: partition}, records...)
}

// expectHours runs hourly and checks its final results.
func (c *cluster) expectHours(version string, grace time.Duration, want string) {
	c.Helper()
	c.run(hourly(version, grace))
	var got []string
	for _, r := range c.read(client.Partition{Topic: out.Name}) {
		isFinal := !slices.ContainsFunc(r.Headers, func(h plan.Header) bool { return h.Key == "leat.provisional" })
		if isFinal && string(r.Key) == version {
			got = append(got, string(r.Value))
		}
	}
	c.expect(map[string][]string{"k": got}, want)
}

func (c *cluster) inputEnds() map[client.Partition]int64 {
	partitions := get(c.client.Partitions(c.Context(), in.Name))(c)
	return get(c.client.ListOffsets(c.Context(), partitions, client.LatestOffset, false))(c)
}

func TestResetLeavesOutIncompleteWindows(t *testing.T) {
	t.Parallel()
	const grace = 5 * time.Minute
	c := newCluster(t).create(2, in.Name).create(1, out.Name)
	c.sendMinutes(0, 10)
	c.sendMinutes(1, 70, 123)
	lost := c.inputEnds()
	c.sendMinutes(0, 20, 30, 130, 190, 310)
	c.sendMinutes(1, 5, 110, 140, 200, 250, 310) // 5 is late, and 110 is out of order within the grace
	c.expectHours("first", grace, "0:3 1:2 2:3 3:2 4:1")

	c.must(c.client.DeleteRecords(c.Context(), lost))
	c.reset()
	c.expectHours("second", grace, "3:2 4:1")
}

func TestRestoreLeavesOutIncompleteWindows(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.sendMinutes(0, 10, 70)
	c.expectHours("v", 0, "0:1")
	dir := c.save(admin.SaveOptions{})
	c.sendMinutes(0, 80, 130)
	lost := c.inputEnds()
	c.sendMinutes(0, 140, 190, 250)
	c.expectHours("v", 0, "0:1 1:2 2:2 3:1")

	c.must(c.client.DeleteRecords(c.Context(), lost))
	c.config.AcceptLostRecords = true
	c.restore(dir)
	c.config.AcceptLostRecords = false
	c.expectHours("v", 0, "0:1 1:2 2:2 3:1 3:1")
}

func TestRetentionOvertakesTheResetOfATotal(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(joined())
	c.reset()
	c.must(c.client.DeleteRecords(c.Context(), c.inputEnds()))
	c.send("b")
	c.wantError(c.try(joined()), "start once with --accept-lost-records")
	c.config.AcceptLostRecords = true
	c.run(joined())
	c.config.AcceptLostRecords = false
	c.send("c")
	c.run(joined())
	c.expect(c.values(out.Name), "a b bc")
}

// If no record is retained, only the checkpoints tell which windows are incomplete.
func TestRepeatedResetRemembersWhatAMoveHasCut(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	old := newCluster(t).create(1, in.Name, out.Name)
	old.sendMinutes(0, 10, 70)
	old.expectHours("first", 0, "0:1")
	c := newCluster(t).create(1, out.Name)
	c.restore(old.save(admin.SaveOptions{Retire: true}))
	c.wantError(c.tryReset(0), "get no further result")
	c.config.AcceptLostRecords = true
	for steps := 1; steps < 8; steps++ {
		if err := c.tryReset(steps); !errors.Is(err, context.Canceled) {
			t.Fatalf("after %d steps: %v", steps, err)
		}
	}
	c.reset()
	c.reset()
	c.expectHours("second", 0, "")
	c.sendMinutes(0, 80, 130, 190)
	c.expectHours("second", 0, "2:1")
}

func TestResetRefusesLookupsInACompactedTable(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t, brokertest.InMemoryDisk(), brokertest.Set("log.cleaner.backoff.ms", "10")).create(1, in.Name, out.Name)
	cities := client.Partition{Topic: "cities"}
	config := map[string]string{"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
	c.must(c.client.CreateTopics(c.Context(), client.NewTopic{Name: cities.Topic, Partitions: 1, Replication: -1, Config: config}))
	enriched := func() *topology.Topology {
		t := topology.New()
		table := t.From(topology.NewTopic(cities.Topic, serde.String, serde.String)).ToTable("known")
		t.From(in).LeftJoinTable(table, func(letter, city string, _ bool) string { return letter + city }).To(out)
		return t
	}
	c.send("a")
	c.run(enriched())
	c.reset() // compaction hasn't removed anything yet

	c.write(cities, rawRecord("k", "Oslo", 1))
	c.run(enriched())
	await.True(c, "the first row is compacted away", func() bool {
		c.write(cities, rawRecord("k", "Rome", time.Now().UnixMilli()))
		return string(c.read(cities)[0].Value) == "Rome"
	})
	c.wantError(c.tryReset(0), "topic cities is compacted")
	c.wantError(c.tryReset(0), acceptReset)
	c.run(enriched())
	c.expect(c.values(out.Name), "a aOslo")

	c.config.AcceptLostRecords = true
	c.reset()
	c.run(enriched())
	c.expect(c.values(out.Name), "a aOslo aRome") // the record is now old, and finds the first retained row
}
