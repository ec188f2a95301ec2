package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/tool/inspect"
)

func TestOverviewReportsAFailedBroker(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	f := fixtureWith(t, cluster.Addrs(), func(c *Console) { c.partTimeout = defaultPartTimeout })
	f.topic("replicated", 3)
	must(t, f.client.CreateTopics(t.Context(), client.NewTopic{Name: "single", Partitions: 3, Replication: 1}))
	failed := cluster.Node((cluster.Controller() + 1) % 3)
	id := failed.Running().NodeID()
	failed.Stop()
	for _, title := range []string{fmt.Sprintf("Broker %d is down", id), "1 partition without a leader", "3 under-replicated partitions"} {
		f.until("/", title)
	}
	f.until("/api/topics/single", `"skipped"`)

	// A move to the failed broker stays in progress.
	topics, err := f.client.Topics(t.Context(), "single")
	must(t, err)
	moving := slices.IndexFunc(topics["single"].Partitions, func(p client.PartitionState) bool { return p.Replicas[0] != id })
	moved, err := client.Admin(f.client).AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"single": {int32(moving): {topics["single"].Partitions[moving].Leader, id}}})
	must(t, cmp.Or(err, moved.Error()))
	f.until("/cluster", fmt.Sprint("single-", moving))
}

func TestReasonsForLag(t *testing.T) {
	for want, change := range map[string]func(d *groupData, o *offsetRow){
		"too slow": func(*groupData, *offsetRow) {},
		"": func(d *groupData, o *offsetRow) {
			*o.Written = 500
			*d.Offsets[1].Written = 500
			*d.Written = 1000
		},
		"no members": func(d *groupData, _ *offsetRow) {
			d.Members = nil
			d.Consumed = nil
		},
		"rebalancing":            func(d *groupData, _ *offsetRow) { d.State = "PreparingRebalance" },
		"No member reads t-0":    func(_ *groupData, o *offsetRow) { o.Member = "" },
		"transaction blocks t-0": func(_ *groupData, o *offsetRow) { o.Stable = o.Committed },
		"t-0 is stuck at offset 100": func(d *groupData, o *offsetRow) {
			*o.Lag = 5
			*d.Offsets[1].Lag = 9
			*d.Lag = 14
			o.stuck = rateSpan
		},
		"catching up": func(d *groupData, _ *offsetRow) { *d.Consumed = 100 },
		"t-0 has 90%": func(d *groupData, o *offsetRow) {
			*o.Lag = 45_000
			*d.Lag = 50_000
		},
		"Measuring":      func(_ *groupData, o *offsetRow) { o.Consumed = nil },
		"deleted before": func(_ *groupData, o *offsetRow) { o.Start = new(int64(101)) },
	} {
		d := &groupData{Group: &inspect.Group{State: "Stable", Members: make([]inspect.Member, 1)}, Lag: new(int64(10_000)), Written: new(20.0), Consumed: new(10.0)}
		for i := range int32(2) {
			o := inspect.GroupOffset{Topic: "t", Partition: i, Committed: new(int64(100)), End: new(int64(5100)), Lag: new(int64(5000)), Member: "m"}
			d.Offsets = append(d.Offsets, offsetRow{GroupOffset: o, Stable: o.End, Written: new(10.0), Consumed: new(5.0)})
		}
		change(d, &d.Offsets[0])
		got := bySeverity(d.explainLag(rateSpan), d.explainOffsets())
		if (len(got) == 0) != (want == "") || (len(got) > 0 && !strings.Contains(got[0].Title, want)) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

func TestOneStuckPartitionMakesABusyGroupLag(t *testing.T) {
	busy, stuck := client.Partition{Topic: "t"}, client.Partition{Topic: "t", Partition: 1}
	at := func(second int64) offsetSample {
		return offsetSample{time.Unix(second, 0), map[client.Partition]int64{busy: 1000 * second, stuck: 2000},
			map[string]map[client.Partition]client.Offset{"g": {busy: {Offset: 900 * second}, stuck: {Offset: 7}}}}
	}
	s := snapshot{offsetSample: at(30), before: []offsetSample{at(10)}, groups: []groupRow{{Name: "g"}}}
	s.summarize()
	if len(s.lagProblems()) != 1 || s.stuckFor("g", stuck, 7) != 20*time.Second || s.stuckFor("g", busy, 27_000) != 0 {
		t.Errorf("got %+v", s.groups)
	}
}

func TestHistoryHasRatesAndStaysSmall(t *testing.T) {
	var h history
	p := client.Partition{Topic: "t"}
	for second := int64(2); second <= 7200; second += 2 {
		s := &snapshot{topics: map[string]*client.Topic{"t": {Name: "t", Partitions: make([]client.PartitionState, 1)}}, groups: []groupRow{{Name: "g"}},
			offsetSample: offsetSample{time.Unix(second, 0), map[client.Partition]int64{p: 10 * second}, map[string]map[client.Partition]client.Offset{"g": {p: {Offset: 3 * second}}}}}
		s.before = h.base(s.offsetSample)
		s.summarize()
		h.add(s)
	}
	written, consumed := h.throughput()
	lag := h.lagOf("g")
	if written[0].Value != 10 || consumed[0].Value != 3 || lag[len(lag)-1].Value != 7*7200 {
		t.Errorf("got %v, %v and %v", written[0], consumed[0], lag[len(lag)-1])
	}
	if len(h.recent) > 6 || len(lag) > maxPoints || lag[0].Time < 3600e3 || lag[0].Time > 3700e3 {
		t.Errorf("the history has %d snapshots, and %d points from %v", len(h.recent), len(lag), lag[0])
	}
}
