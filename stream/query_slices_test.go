package stream_test

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// A store with slices answers as one with whole windows does, for open and closed windows, and with late records.
func TestQueriesOfSlices(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	type entry = stream.Entry[topology.WindowedKey[string], int64]
	c := newCluster(t)
	in := c.topic("lines", 2)
	top := topology.New()
	byKey := top.From(topology.NewTopic(in, serde.String, serde.String)).GroupByKey()
	var sliced, whole []*topology.WindowedTable[string, int64]
	for i, w := range []topology.Windows{topology.Hopping(25*time.Second, 2*time.Second).Grace(0), topology.Sliding(20 * time.Second).Grace(5 * time.Second)} {
		opts := []topology.WindowOption{topology.OnWindowClose(), topology.Retention(time.Hour)}
		sliced = append(sliced, byKey.Window(w).Count(fmt.Sprint("sliced-", i), opts...))
		whole = append(whole, byKey.Window(w).Aggregate(fmt.Sprint("whole-", i), func(n int64, _ string) int64 { return n + 1 }, opts...))
	}
	random := rand.New(rand.NewPCG(1, 1))
	keys := []string{"k", "k\x00", "k\x01"}
	var records []plan.Record
	for i := range int64(120) {
		records = append(records, says(max(0, i-random.Int64N(2)*random.Int64N(30)), keys[random.IntN(3)]))
		for other := 0; i%50 == 0 && other < 300; other++ { // so many that a query for one key seeks, and others need several pages
			records = append(records, says(i, fmt.Sprint("az"[other%2:][:1], other)))
		}
	}
	c.produce(in, records...)
	app := c.start(must(top.Build())(t), nil)
	ctx := t.Context()
	format := func(e entry) string { return fmt.Sprint(e.Key, e.Value, e.Time.Unix()) }
	eventually(t, func() error {
		for i := range sliced {
			var answers [2][]string
			for j, view := range []*stream.WindowView[string, int64]{app.WindowedTable(sliced[i]), app.WindowedTable(whole[i])} {
				for _, rows := range []iter.Seq2[entry, error]{
					view.FetchAll(ctx, time.Unix(0, 0), time.Unix(1000, 0)),
					view.FetchAll(ctx, time.Unix(51, 0), time.Unix(90, 0), stream.Reverse()),
					view.Fetch(ctx, "k", time.Unix(31, 0), time.Unix(110, 0)),
					view.Fetch(ctx, "k\x00", time.Unix(0, 0), time.Unix(1000, 0), stream.Reverse()),
				} {
					got, err := list(rows, format)
					if err != nil || len(got) < 10 {
						return fmt.Errorf("table %d: got %d windows: %w", i, len(got), err)
					}
					answers[j] = append(answers[j], got...)
				}
				for start := int64(40_000); start < 60_000; start += 500 {
					size := []int64{25_000, 20_000}[i]
					n, found, err := view.Get(ctx, topology.WindowedKey[string]{Key: "k", Window: topology.Window{Start: start, End: start + size}})
					answers[j] = append(answers[j], fmt.Sprint(start, n, found, err))
				}
			}
			if !slices.Equal(answers[0], answers[1]) {
				return fmt.Errorf("table %d: slices give\n%q\nand whole windows\n%q", i, answers[0], answers[1])
			}
		}
		return nil
	})
}
