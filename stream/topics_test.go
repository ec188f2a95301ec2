package stream_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// harmless are settings for a test's own topics on a cluster whose defaults are hostile.
var harmless = map[string]string{
	"retention.ms": "-1", "retention.bytes": "-1", "message.timestamp.type": "CreateTime",
	"message.timestamp.before.max.ms": "9223372036854775807", "message.timestamp.after.max.ms": "9223372036854775807",
}

func hostileDefaults() []brokertest.Option {
	return []brokertest.Option{
		brokertest.Set("log.message.timestamp.type", "LogAppendTime"),
		brokertest.Set("log.message.timestamp.before.max.ms", "1000"), brokertest.Set("log.message.timestamp.after.max.ms", "1000"),
		brokertest.Set("log.retention.ms", "1"), brokertest.Set("log.retention.bytes", "1024"),
		brokertest.Set("log.segment.bytes", "2048"), brokertest.Set("log.roll.ms", "100"),
		brokertest.Set("log.retention.check.interval.ms", "100"), brokertest.Set("message.max.bytes", "100000"),
	}
}

// The cluster's defaults delete old records, overwrite timestamps, and reject timestamps far from the present.
// Windows in the distant past and future must still be counted, and the counts must survive the loss of the state
// directory.
func TestClusterDefaultsDoNotReachInternalTopics(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hostileDefaults()...)
	in, out := c.topicWith("pages", 2, harmless), c.topicWith("counts", 2, harmless)
	top := topology.New()
	byPage := top.From(topology.NewTopic(in, serde.String, serde.String)).GroupBy("by-page", func(page string) string { return page })
	key := serde.Windowed(serde.String, time.Minute)
	byPage.Window(topology.Tumbling(time.Minute).Grace(time.Hour)).Count("n").To(topology.NewTopic(out, key, serde.Int64))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	r := c.reader(out)
	for _, begin := range []time.Time{time.Now().AddDate(-1, 0, 0).Truncate(time.Hour), time.Now().AddDate(1, 0, 0).Truncate(time.Hour)} {
		for round := range slow.Size[int64](2, 3) {
			app := c.start(p, func(cfg *stream.Config) { cfg.StateDir = t.TempDir() })
			var records []plan.Record
			left := make(map[int64]bool)
			for i := range 10 {
				start := begin.Add(time.Duration(i) * time.Minute).UnixMilli()
				records = append(records, plan.Record{Key: fmt.Append(nil, i), Value: []byte("/"), Timestamp: start + 1000*round})
				left[start] = true
			}
			c.produce(in, records...)
			r.until(fmt.Sprintf("a count of %d in each window from %v", round+1, begin), func(r plan.Record) bool {
				k, err := key.Decode(r.Key)
				if err != nil {
					t.Fatal(err)
				}
				if n, _ := serde.Int64.Decode(r.Value); n == round+1 {
					delete(left, k.Start)
				}
				return len(left) == 0
			})
			app.stopped()
		}
	}
}

// If an existing internal topic has settings that could lose data, the app corrects them. It leaves other settings
// alone.
func TestSettingsOfInternalTopicsAreRepaired(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hostileDefaults()...)
	in, out := c.topicWith("lines", 2, harmless), c.topicWith("counts", 2, harmless)
	repartition := c.topicWith("app-by-word-repartition", 2, map[string]string{
		"cleanup.policy": "compact", "retention.ms": "86400000", "max.message.bytes": "2000000"})
	changelog := c.topicWith("app-word-counts-changelog", 2, map[string]string{"cleanup.policy": "delete"})
	app := c.start(wordCount(t, in, out), nil)
	app.reach(stream.Running)
	found, err := c.client.TopicConfigs(t.Context(), repartition, changelog, c.prefix+"app-plan")
	if err != nil {
		t.Fatal(err)
	}
	for topic, policy := range map[string]string{repartition: "delete", changelog: "compact", c.prefix + "app-plan": "compact"} {
		for name, want := range harmless {
			if got := found[topic][name].Value; got != want {
				t.Errorf("%s: %s = %q, want %q", topic, name, got, want)
			}
		}
		if got := found[topic]["cleanup.policy"].Value; got != policy {
			t.Errorf("%s: cleanup.policy = %q, want %q", topic, got, policy)
		}
	}
	if got := found[repartition]["max.message.bytes"].Value; got != "2000000" {
		t.Errorf("the operator's max.message.bytes is now %s", got)
	}
	if got := found[changelog]["max.message.bytes"].Value; got != "8388608" {
		t.Errorf("max.message.bytes is %s where nobody has chosen it", got)
	}
	c.produce(in, lines("wN", 100)...)
	newCounts().reach(c.reader(out), 10, tenWords...)
	app.stopped()
}

// Windows that have expired in event time are deleted from the changelog. A process without local state restores all
// remaining windows.
func TestExpiredWindowsLeaveTheChangelog(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("in", 1), c.topic("counts", 1)
	top := topology.New()
	key := serde.Windowed(serde.String, time.Second)
	windows := top.From(topology.NewTopic(in, serde.String, serde.String)).GroupByKey().Window(topology.Tumbling(time.Second).Grace(10 * time.Second))
	windows.Count("n").To(topology.NewTopic(out, key, serde.Int64))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	r := c.reader(out)
	count := func(second, want int64) {
		t.Helper()
		c.produce(in, plan.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: 1000 * second})
		r.until(fmt.Sprintf("a count of %d in second %d", want, second), func(r plan.Record) bool {
			k, err := key.Decode(r.Key)
			if err != nil {
				t.Fatal(err)
			}
			n, _ := serde.Int64.Decode(r.Value)
			return k.Start == 1000*second && n == want
		})
	}
	app := c.start(p, nil)
	for second := range int64(40) {
		count(second, 1)
	}
	changelog := client.Partition{Topic: c.prefix + "app-n-changelog"}
	for begin := time.Now(); ; {
		sealed.Open(app).Purge(t.Context())
		start, err := c.client.ListOffset(t.Context(), changelog, client.EarliestOffset)
		if err != nil {
			t.Fatal(err)
		}
		if start > 0 {
			break
		}
		if time.Since(begin) > await.Timeout {
			t.Fatal("nothing is deleted")
		}
		time.Sleep(50 * time.Millisecond) // the commit behind the last result may be under way
	}
	app.stopped()
	c.start(p, nil)
	count(32, 2)
}
