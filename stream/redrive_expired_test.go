package stream_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology"
)

// Records of the seconds 1 and 101 fail, and are redriven at 103. The first one comes too late for the operator "old", and must stay a dead
// letter. Another output must get both once. With slow, the command runs at 103, but the app gets the letters only at 200.
func TestRedriveOfExpiredRecords(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const ten = 10 * time.Second
	same := func(v string) string { return v[:1] }
	pair := func(a, b string) string { return a + b }
	count := func(w topology.Windows, opts ...topology.WindowOption) func(checked, all texts) {
		return func(checked, _ texts) { checked.GroupByKey().Window(w).Count("old", opts...) }
	}
	for name, c := range map[string]struct {
		add func(checked, all texts)
		// partly is set if the second record also misses a window.
		partly, slow bool
	}{
		"tumbling": {add: count(topology.Tumbling(ten).Grace(0), topology.OnWindowClose())},
		"hopping":  {add: count(topology.Hopping(ten, time.Second).Grace(0)), partly: true},
		"slices":   {add: count(topology.Hopping(ten, time.Second).Grace(0), topology.OnWindowClose()), partly: true},
		"sliding":  {add: count(topology.Sliding(ten).Grace(0)), partly: true},
		"sessions": {add: count(topology.Session(ten).Grace(0))},
		"behind a repartition": {add: func(checked, _ texts) {
			checked.GroupBy("by-letter", same).Window(topology.Tumbling(ten).Grace(0)).Count("old", topology.OnWindowClose())
		}},
		"closed on the way": {slow: true, add: func(checked, _ texts) {
			checked.GroupBy("by-letter", same).Window(topology.Tumbling(ten).Grace(0)).Count("old", topology.OnWindowClose())
		}},
		"join":            {add: func(checked, all texts) { checked.Join("old", all, topology.Within(ten).Grace(0), pair) }},
		"versioned table": {add: func(checked, _ texts) { checked.ToVersionedTable("old", ten) }},
		"lookup": {add: func(checked, all texts) {
			checked.JoinTable(all.ToVersionedTable("rows", ten), pair, topology.Named("old")).GroupByKey().Count("joined")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cl := newWatchedCluster(t)
			in := cl.topic("in", 1)
			out := cl.topic("out", 1)
			dead := cl.topic("dead", 1)
			var mended atomic.Bool
			top := topology.New()
			all := top.From(textTopic(in))
			checked := all.MapValuesRecord(func(r *topology.Record[string, string]) (string, error) {
				if strings.HasPrefix(r.Value, "bad") && !mended.Load() {
					return "", errors.New("broken")
				}
				return r.Value, nil
			}, topology.Named("check"), topology.OnError(topology.DeadLetter(dead)))
			checked.To(textTopic(out))
			c.add(checked, all)
			p := build(t, top)
			results := cl.reader(out)
			letters := cl.reader(dead)
			cl.produce(in, valueFrom(0, "k", "a"), valueFrom(1, "k", "bad 1"), valueFrom(100, "k", "b"), valueFrom(101, "k", "bad 101"), valueFrom(103, "k", "c"))
			app := cl.start(p, nil)
			results.values("a", "b", "c")
			letters.values("bad 1", "bad 101")
			mended.Store(true)

			redrive := func(options admin.RedriveOptions) *admin.RedriveReport {
				return must(admin.Redrive(t.Context(), cl.appConfig(), dead, options))(t)
			}
			expired := []string{"bad 1"}
			if c.partly {
				expired = append(expired, "bad 101")
			}
			if c.slow {
				app.stopped()
				redrive(admin.RedriveOptions{})
				cl.produce(in, valueFrom(200, "k", "d"))
				expired = append(expired, "bad 101")
				// The offsets hide the redriven letters from the app until the window has closed.
				redriven := client.Partition{Topic: plan.RedriveTopic(cl.prefix+"app", in)}
				seek := func(offset int64) {
					if err := cl.client.CommitOffsets(t.Context(), cl.prefix+"app", map[client.Partition]client.Offset{redriven: {Offset: offset, LeaderEpoch: -1}}); err != nil {
						t.Fatal(err)
					}
				}
				seek(must(cl.client.ListOffset(t.Context(), redriven, client.LatestOffset))(t))
				withoutRedrives := topology.New()
				c.add(withoutRedrives.From(textTopic(in)), nil)
				app = cl.start(build(t, withoutRedrives), nil)
				await.True(t, "the window has closed", func() bool {
					committed, _ := plantopic.ReadOffsets(t.Context(), cl.client, cl.prefix+"app")
					return slices.ContainsFunc(slices.Collect(maps.Values(committed)), func(o checkpoint.Commit) bool {
						return o.Checkpoint.Input.Applied().Time == 200_000
					})
				})
				app.stopped()
				seek(0)
				app = cl.start(p, nil)
			} else {
				redrive(admin.RedriveOptions{})
			}
			results.values("bad 1", "bad 101")
			for range 2 { // they stay after a further redrive, too
				letters.values(expired...)
				if r := redrive(admin.RedriveOptions{}); r.Redriven != 0 || r.Expired != int64(len(expired)) || r.ExpiredAt["old"] != r.Expired || len(r.Warnings()) != 1 {
					t.Fatalf("the next redrive finds %+v", r)
				}
			}
			await.True(t, "the app reports them", func() bool {
				problems := app.Health().Problems
				return len(problems) > 0 && problems[0].Kind == "dead-letters" && problems[0].Count == int64(len(expired))
			})
			redrive(admin.RedriveOptions{Discard: true})
			if r := redrive(admin.RedriveOptions{DryRun: true}); r.Redriven+r.Expired != 0 {
				t.Errorf("after they were discarded, a redrive finds %+v", r)
			}
			cl.produce(in, valueFrom(300, "k", "end"))
			results.values("end")
		})
	}
}
