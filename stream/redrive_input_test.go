package stream_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// upserting is a target that says that it replaces rows.
type upserting struct {
	sinktest.Target[string, string]
}

func (*upserting) Upserts() bool { return true }

// redrive redrives a topic, and expects a number of letters.
func (c *cluster) redrive(topic string, letters int64) *admin.RedriveReport {
	c.t.Helper()
	report, err := admin.Redrive(c.t.Context(), c.appConfig(), topic, admin.RedriveOptions{})
	if err != nil || report.Redriven != letters || report.Incomplete != 0 {
		c.t.Fatalf("redrive: %+v, %v; want %d letters", report, err, letters)
	}
	return report
}

// A call, an operator with retries and the target of a sink each refuse one record twice. In the end, each record has passed each
// of them once. The sink writes each letter twice, because it fails to store the position behind the first one.
func TestRedriveOfCallsRetriesAndSinks(t *testing.T) {
	t.Parallel()
	c := newWatchedCluster(t)
	in, dead := c.topic("in", 2), c.topic("dead", 2)
	var mended atomic.Bool
	var rejected [2]atomic.Bool // by partition: its last batch had only the bad record
	var drops atomic.Int64
	check := func(key, bad string) error {
		if key == bad && !mended.Load() {
			return errors.New("refused")
		}
		return nil
	}
	target := &upserting{}
	target.Fail = func(b sink.Batch[string, string]) error {
		if slices.ContainsFunc(b.Records, func(r sink.Record[string, string]) bool { return check(r.Key, "3") != nil }) {
			rejected[b.Partition.Number].Store(len(b.Records) == 1)
			return sink.ErrRejected
		}
		if rejected[b.Partition.Number].Swap(false) && drops.Add(1)%2 == 1 {
			return errors.New("down")
		}
		return nil
	}
	p := planOf(t, func(from func(string) texts) {
		letters := topology.DeadLetter(dead)
		s := from(in).FilterRecord(func(r *topology.Record[string, string]) (bool, error) { return true, check(r.Key, "1") },
			topology.OnError(topology.Retry(2, time.Millisecond).Then(letters)))
		s = s.Distinct("seen", time.Hour).MapValuesAsync("call", func(_ context.Context, r *topology.Record[string, string]) (string, error) {
			return r.Value + "+", check(r.Key, "2")
		}, topology.OnError(letters))
		s.ToSink("db", target, topology.OnError(letters))
	})
	c.produce(in, keyed(0, 5)...)
	c.start(p, nil)
	reader := c.reader(dead)
	got := map[string]int{}
	awaitLetters := func(want map[string]int) {
		reader.until(fmt.Sprint("the letters ", want), func(r plan.Record) bool {
			_, about := plan.SplitDeadLetter(r.Headers)
			got[fmt.Sprintf("%s/%s", r.Key, about[plan.HeaderRedrives])]++
			return maps.Equal(got, want)
		})
		clear(got)
	}
	awaitLetters(map[string]int{"1/0": 1, "2/0": 1, "3/0": 2})
	if warnings := c.redrive(dead, 4).Warnings(); len(warnings) != 1 || !strings.HasPrefix(warnings[0], "4 of the dead letters would reach sink db") {
		t.Errorf("warnings: %q", warnings)
	}
	awaitLetters(map[string]int{"1/1": 1, "2/1": 1, "3/1": 2})
	mended.Store(true)
	c.redrive(dead, 4)
	await.True(t, "the target has all records", func() bool { return len(target.Records()) >= 5 })
	var stored []string
	for _, r := range target.Records() {
		stored = append(stored, fmt.Sprintf("%s=%s@%d", r.Key, r.Value, r.Time.UnixMilli()))
	}
	slices.Sort(stored)
	if !slices.Equal(stored, []string{"0=v+@0", "1=v+@1", "2=v+@2", "3=v+@3", "4=v+@4"}) {
		t.Errorf("the target has %q", stored)
	}
}

// Nobody would read the letters of an input that a deploy has removed.
func TestRedriveToARemovedInput(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	former := c.topic("former", 1)
	in := c.topic("in", 1)
	dead := c.topic("dead", 1)
	app := c.start(planOf(t, func(from func(string) texts) { from(in).ToTable("rows") }), nil)
	app.reach(stream.Running)
	c.produce(dead, plan.Record{Timestamp: 1, Headers: []plan.Header{
		{Key: plan.HeaderOperator}, {Key: plan.HeaderVia, Value: []byte(plan.Via(former, 0))},
		{Key: plan.HeaderRedrives, Value: []byte("0")}, {Key: plan.HeaderApp, Value: []byte(c.appConfig().AppID)},
	}})
	if _, err := admin.Redrive(t.Context(), c.appConfig(), dead, admin.RedriveOptions{}); !strings.Contains(fmt.Sprint(err), "does not read any more") {
		t.Errorf("err = %v", err)
	}
}
