package generate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/streamtest"
)

// changes marks the tables that get a shorter time-to-live.
const changes = -1

// In these programs, a table's tombstones reach an ordered operator on several paths, or together with another table's.
var overduePrograms = map[string]model.Program{
	"processor with two inputs": {
		0: {Op: "From"},
		1: {Op: "ToTable", In: []int{0}, TTL: changes},
		2: {Op: "Updates", In: []int{1}},
		3: {Op: "Repartition", In: []int{2}},
		4: {Op: "Process", In: []int{3, 2}},
		5: {Op: "To", In: []int{4}},
	},
	"join with a derived table": {
		0: {Op: "From"},
		1: {Op: "ToTable", In: []int{0}, TTL: changes},
		2: {Op: "Regroup", In: []int{1}, Fold: "Count"},
		3: {Op: "JoinTables", In: []int{1, 2}, Left: true, Outer: true},
		4: {Op: "Updates", In: []int{3}},
		5: {Op: "To", In: []int{4}},
	},
	"two tables in one task": {
		0: {Op: "From"},
		1: {Op: "From"},
		2: {Op: "ToTable", In: []int{0}, TTL: changes},
		3: {Op: "ToTable", In: []int{1}, TTL: changes},
		4: {Op: "JoinTables", In: []int{2, 3}, Left: true, Outer: true},
		5: {Op: "Regroup", In: []int{4}, Fold: "Total"},
		6: {Op: "Updates", In: []int{5}},
		7: {Op: "To", In: []int{6}},
	},
	"upstream of another table's timers": {
		0: {Op: "From"},
		1: {Op: "ToTable", In: []int{0}, TTL: changes},
		2: {Op: "GroupBy", In: []int{0}},
		3: {Op: "Aggregate", In: []int{2}, Fold: "Chain", TTL: 2},
		4: {Op: "JoinTables", In: []int{1, 3}, Left: true, Outer: true},
		5: {Op: "Updates", In: []int{4}},
		6: {Op: "To", In: []int{5}},
	},
	"downstream of another table's timers": {
		0: {Op: "From"},
		1: {Op: "ToTable", In: []int{0}, TTL: 2},
		2: {Op: "GroupBy", In: []int{0}},
		3: {Op: "Aggregate", In: []int{2}, Fold: "Chain", TTL: changes},
		4: {Op: "JoinTables", In: []int{1, 3}, Left: true, Outer: true},
		5: {Op: "Updates", In: []int{4}},
		6: {Op: "To", In: []int{5}},
	},
	"after a repartition": {
		0: {Op: "From"},
		1: {Op: "GroupBy", In: []int{0}},
		2: {Op: "Aggregate", In: []int{1}, Fold: "Chain", TTL: changes},
		3: {Op: "Regroup", In: []int{2}, Fold: "Total"},
		4: {Op: "JoinTables", In: []int{2, 3}, Left: true, Outer: true},
		5: {Op: "Updates", In: []int{4}},
		6: {Op: "To", In: []int{5}},
	},
}

// A deploy shortens a time-to-live, so some rows are overdue. They must expire after the last record of the previous program, and
// before any later timer, whichever tasks their tombstones pass through.
func TestOverdueRows(t *testing.T) {
	for name, p := range overduePrograms {
		t.Run(name, func(t *testing.T) {
			for seed := range slow.Rounds[uint64](10, 60) {
				t.Run(fmt.Sprint(seed), func(t *testing.T) { checkOverdueRows(t, p, rand.New(rand.NewPCG(seed, 73))) })
			}
		})
	}
}

func checkOverdueRows(t *testing.T, p model.Program, random *rand.Rand) {
	g := &generator{Rand: random, unit: 1}
	before := Case{Program: slices.Clone(p), Partitions: pick[int32](g, 1, 2, 3), Tail: 100}
	next := slices.Clone(p)
	for id := range p {
		before.Program[id].Salt = g.IntN(1000)
		next[id].Salt = before.Program[id].Salt
		if p[id].TTL == changes {
			before.Program[id].TTL = g.span(12, 50, 0)
			next[id].TTL = g.span(1, 2, 3, 5)
		}
	}
	sources := graphOf(p).all(graphOf(p).isA(model.From))
	for n := range int64(24) {
		before.Input = append(before.Input, model.Event{
			Source: pick(g, sources...), Key: pick(g, model.Keys...), Value: "v" + model.Text(n), Time: 1000 + n/2 - g.sometimes(4, 1, 6),
		})
	}

	feed := NewFeed(before)
	driver := streamtest.New(t, before.Build(""), streamtest.Partitions(before.Partitions), streamtest.ManualCommit())
	write := func(writes []Write) {
		for _, w := range writes {
			sealed.Open(driver).Cluster().Append(client.Partition{Topic: before.Topic(w.Step), Partition: w.Partition}, w.Record)
		}
	}
	finish := func() {
		for range 3 {
			driver.Commit()
			driver.Advance(time.Minute) // quiet partitions become idle
		}
	}
	write(slices.Concat(feed.Next(16), feed.Fence()))
	finish()

	after := before
	after.Program = next
	after.Deploys = []model.Deploy{{From: before.Program, At: feed.Extend(Facts{}).At}}
	if err := driver.Deploy(after.Build("")); err != nil {
		t.Fatal(err)
	}
	write(feed.Rest())
	finish()
	read := func(step int) []plan.Record {
		return slices.Concat(sealed.Open(driver).Cluster().Log[after.Topic(step)]...)
	}
	if err := feed.SoFar(after).Expect().Compare(read); err != nil {
		t.Fatalf("%v\nafter a deploy at %d:\n%s%s", err, after.Deploys[0].At, before.Changes(after), feed.SoFar(after).Listing())
	}
}
