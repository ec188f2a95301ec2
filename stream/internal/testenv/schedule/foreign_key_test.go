package schedule_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A row without a foreign key has no task that it belongs to. Its updates must still keep their order, also if they have missed their turn.
// Generated programs have no such rows.
func TestRowsWithoutForeignKeyEndRight(t *testing.T) {
	slow.Extra(t)
	p := build(t, func(top *topology.Topology) {
		customers := top.From(topology.NewTopic("customers", serde.Bytes, serde.String)).ToTable("customers")
		customerOf := func(order string) []byte {
			if order[0] == '-' {
				return nil
			}
			return []byte(order[:1])
		}
		top.From(topic("orders")).ToTable("orders").
			LeftJoinForeign("joined", customers, customerOf, func(order, _ string, _ bool) string { return order }).To(topic("out"))
	})
	outOfOrder := 0
	for seed := range slow.Rounds[uint64](15, 100) {
		random := rand.New(rand.NewPCG(seed, 0))
		want := map[string]string{}
		in := schedule.Input{Records: map[string][][]plan.Record{"orders": make([][]plan.Record, 3), "customers": make([][]plan.Record, 3)}}
		for n := range int64(20) {
			partition := random.IntN(3)
			r := plan.Record{Key: fmt.Append(nil, partition), Value: fmt.Appendf(nil, "%c%d", "---ab"[random.IntN(5)], n), Timestamp: n}
			want[string(r.Key)] = string(r.Value)
			if random.IntN(6) == 0 {
				r.Value = nil
				delete(want, string(r.Key))
			}
			in.Records["orders"][partition] = append(in.Records["orders"][partition], r)
		}
		o, err := schedule.Run(p, in, 1+seed, schedule.Options{Pace: schedule.Paused})
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		for _, r := range slices.Concat(o.Topics["out"]...) {
			got[string(r.Key)] = string(r.Value)
			if r.Value == nil {
				delete(got, string(r.Key))
			}
		}
		outOfOrder += int(o.OutOfOrder)
		if !maps.Equal(got, want) {
			t.Errorf("seed %d: the rows are %v, want %v", seed, got, want)
		}
	}
	if outOfOrder == 0 {
		t.Error("no record was out of order")
	}
}
