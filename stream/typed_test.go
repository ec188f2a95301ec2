package stream_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func (c *cluster) config() stream.Config { return stream.Config{Bootstrap: []string{c.addr}} }

func newWriter[K, V any](t testing.TB, cfg stream.Config, topic topology.Topic[K, V]) *stream.Writer[K, V] {
	t.Helper()
	w, err := stream.NewWriter(cfg, topic)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	return w
}

// read returns the records of a topic by key. A null value is "null".
func read(t *testing.T, cfg stream.Config, topic topology.Topic[string, string], options ...stream.ReadOption) map[string][]string {
	t.Helper()
	got := map[string][]string{}
	for r, err := range stream.Read(t.Context(), cfg, topic, append(options, stream.UntilEnd())...) {
		switch {
		case err != nil:
			t.Fatal(err)
		case !r.HasValue():
			got[r.Key] = append(got[r.Key], "null")
		default:
			got[r.Key] = append(got[r.Key], r.Value)
		}
	}
	return got
}

func TestWriterSharesBatchesAndKeepsPartitions(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	topic := topology.NewTopic(c.topic("words", 5), serde.String, serde.String)
	w := newWriter(t, c.config(), topic)
	want := map[string][]string{}
	var wait sync.WaitGroup
	for i := range 100 {
		key := fmt.Sprint("k", i)
		want[key] = []string{"1", "null", "2", "3"}
		wait.Go(func() {
			records := []*topology.Record[string, string]{{Key: key, Value: "2", Headers: []topology.Header{{Key: "h", Value: []byte("v")}}}, {Key: key, Value: "3", Time: time.Now()}}
			if err := errors.Join(w.Write(t.Context(), key, "1"), w.Delete(t.Context(), key), w.WriteRecords(t.Context(), records...)); err != nil {
				t.Error(err)
			}
		})
	}
	wait.Wait()
	if got := read(t, c.config(), topic); !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("read %v", got)
	}
	for i := range int32(5) {
		p := client.Partition{Topic: topic.Name, Partition: i}
		if _, err := c.client.ReadToEnd(t.Context(), p, 0, func(r *plan.Record) error {
			if partition := client.PartitionOf(r.Key, 5); partition != i {
				t.Errorf("key %s is in partition %d, not in %d", r.Key, i, partition)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.WriteToAll(t.Context(), &topology.Record[string, string]{Key: "tick"}); err != nil {
		t.Fatal(err)
	}
	if got := read(t, c.config(), topic)["tick"]; len(got) != 5 {
		t.Errorf("%d partitions got the tick", len(got))
	}
}

// odd encodes only strings that do not begin with "!".
type odd struct{ topology.Serde[string] }

func (s odd) Append(dst []byte, v string) ([]byte, error) {
	if strings.HasPrefix(v, "!") {
		return nil, errors.New("it begins with an exclamation mark")
	}
	return s.Serde.Append(dst, v)
}

func TestWriterContinuesAfterInvalidRecords(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	topic := topology.NewTopic(c.topicWith("small", 1, map[string]string{"max.message.bytes": "2000", "message.timestamp.after.max.ms": "3600000"}), serde.String, topology.Serde[string](odd{serde.String}))
	w := newWriter(t, c.config(), topic)
	for name, r := range map[string]*topology.Record[string, string]{
		"small accepts only":  {Key: "large", Value: strings.Repeat("x", 3000)},
		"exclamation mark":    {Key: "odd", Value: "!"},
		"ahead of the clock:": {Key: "future", Time: time.Now().Add(48 * time.Hour)},
	} {
		err := w.WriteRecords(t.Context(), &topology.Record[string, string]{Key: "before"}, r)
		if err == nil || errors.Is(err, stream.ErrUnacknowledged) || !strings.Contains(err.Error(), strings.TrimSuffix(strings.TrimPrefix(name, "small "), ":")) {
			t.Errorf("%s: %v", r.Key, err)
		}
	}
	if err := w.Write(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	if got := read(t, c.config(), topic); len(got) != 1 || len(got["k"]) != 1 {
		t.Errorf("read %v", got)
	}
}

func TestMissingTopic(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	topic := topology.NewTopic(c.prefix+"missing", serde.String, serde.String)
	_, viewErr := stream.OpenTopicView(t.Context(), c.config(), topic)
	errs := []error{newWriter(t, c.config(), topic).Write(t.Context(), "k", "v"), viewErr}
	for _, err := range stream.Read(t.Context(), c.config(), topic) {
		errs = append(errs, err)
	}
	for _, err := range errs {
		if err == nil || !strings.Contains(err.Error(), "leat topic create "+topic.Name) {
			t.Errorf("error: %v", err)
		}
	}
	if topics, err := c.client.Topics(t.Context(), topic.Name); err != nil || len(errs) != 3 || len(topics) > 0 {
		t.Errorf("%d errors, topics %v, %v", len(errs), topics, err)
	}
}

// A write that is cancelled during an outage is written when the broker is back, and the caller knows that it may be.
// A view reports the outage, and that it is over.
func TestWriteDuringAnOutage(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryNetwork())
	cfg := stream.Config{Bootstrap: []string{b.Addr()}, Dialer: b.Dial}
	cl, err := client.New(client.Config{Bootstrap: cfg.Bootstrap, Dialer: b.Dial})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.CreateTopics(t.Context(), client.NewTopic{Name: "t", Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	topic := topology.NewTopic("t", serde.String, serde.String)
	w := newWriter(t, cfg, topic)
	if err := w.Write(t.Context(), "k", "1"); err != nil {
		t.Fatal(err)
	}
	view, err := stream.OpenTopicView(t.Context(), cfg, topic)
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	b.Kill()
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := w.Write(short, "k", "2"); !errors.Is(err, stream.ErrUnacknowledged) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("write during the outage: %v", err)
	}
	awaitOutage := func(reported bool) {
		t.Helper()
		for deadline := time.Now().Add(await.Timeout); (view.Err() != nil) != reported; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("error of the view: %v", view.Err())
			}
		}
	}
	if slow.Enabled() { // the view reports an outage after 10 seconds
		awaitOutage(true)
	}
	b.Restart()
	if err := w.Write(t.Context(), "k", "3"); err != nil {
		t.Fatal(err)
	}
	awaitOutage(false)
	if got := read(t, cfg, topic)["k"]; !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("read %v", got)
	}
	awaitRow(t, view, "k", "3")
}

func awaitRow(t *testing.T, view *stream.TopicView[string, string], key, want string) {
	t.Helper()
	for deadline := time.Now().Add(await.Timeout); ; time.Sleep(5 * time.Millisecond) {
		value, found, err := view.Get(key)
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("%s = %q, %v, %v, want %q; %v", key, value, found, err, want, view.Err())
		}
		if value == want && found == (want != "") {
			return
		}
	}
}

func TestReadOptionsAndUnreadableRecords(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	name := c.topic("numbers", 2)
	topic := topology.NewTopic(name, serde.String, serde.Int64)
	text := newWriter(t, c.config(), topology.NewTopic(name, serde.String, serde.String))
	numbers := newWriter(t, c.config(), topic)
	begin := time.Now().Add(-time.Hour)
	write := func(value int64) {
		t.Helper()
		r := &topology.Record[string, int64]{Key: "k", Value: value, Time: begin.Add(time.Duration(value) * time.Minute)}
		if err := numbers.WriteRecords(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	write(1)
	if err := text.WriteRecords(t.Context(), &topology.Record[string, string]{Key: "k", Value: "text", Time: begin}); err != nil {
		t.Fatal(err)
	}
	write(2)
	write(3)
	list := func(ctx context.Context, n int, options ...stream.ReadOption) (got []string) {
		for r, err := range stream.Read(ctx, c.config(), topic, options...) {
			if err != nil {
				if !strings.Contains(err.Error(), "offset 1: value: ") {
					t.Error(err)
				}
				got = append(got, "error")
			} else {
				got = append(got, fmt.Sprint(r.Value))
			}
			if len(got) == n {
				break
			}
		}
		return got
	}
	for want, options := range map[string][]stream.ReadOption{
		"[1 error 2 3]": {stream.UntilEnd()},
		"[2 3]":         {stream.UntilEnd(), stream.Since(begin.Add(2 * time.Minute))},
		"[]":            {stream.UntilEnd(), stream.OnlyNew()},
	} {
		if got := fmt.Sprint(list(t.Context(), -1, options...)); got != want {
			t.Errorf("read %s, want %s", got, want)
		}
	}
	if got := fmt.Sprint(list(t.Context(), 3)); got != "[1 error 2]" {
		t.Errorf("read %s", got)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for r, err := range stream.Read(ctx, c.config(), topic, stream.Since(begin.Add(3*time.Minute))) {
		if err != nil {
			t.Fatalf("the end of the context is an error: %v", err)
		}
		if r.Value == 3 {
			write(4) // the loop waits for new records
		} else {
			cancel()
		}
	}
	for _, err := range stream.Read(ctx, c.config(), topic, stream.UntilEnd()) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("incomplete read: %v", err)
		}
	}
}

// A view follows updates and deletions, and a topic that is deleted and created again.
func TestTopicViewFollows(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	topic := topology.NewTopic(c.topic("table", 3), serde.String, serde.String)
	w := newWriter(t, c.config(), topic)
	write := func(pairs ...string) {
		t.Helper()
		for i := 0; i < len(pairs); i += 2 {
			if err := w.Write(t.Context(), pairs[i], pairs[i+1]); err != nil {
				t.Fatal(err)
			}
		}
	}
	write("a", "1", "b", "1", "c", "1", "b", "2")
	view, err := stream.OpenTopicView(t.Context(), c.config(), topic)
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	var rows []string
	for e, err := range view.All() {
		if err != nil || time.Since(e.Time) > time.Hour {
			t.Fatal(e, err)
		}
		rows = append(rows, e.Key+"="+e.Value)
	}
	if want := []string{"a=1", "b=2", "c=1"}; !slices.Equal(rows, want) {
		t.Errorf("rows %v, want %v", rows, want)
	}
	if err := w.Delete(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	awaitRow(t, view, "a", "")
	if err := view.Err(); err != nil {
		t.Error(err)
	}
	if !slow.Enabled() {
		return // the view needs seconds to notice the new topic
	}
	if err := c.client.DeleteTopics(t.Context(), topic.Name); err != nil {
		t.Fatal(err)
	}
	c.topic("table", 1)
	write("d", "1")
	awaitRow(t, view, "d", "1")
	awaitRow(t, view, "b", "")
}

// Keys with windows are what aggregations write.
func TestTypedTopicWithWindows(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	topic := topology.NewTopic(c.topic("windows", 2), serde.Windowed(serde.String, time.Minute), serde.Int64)
	key := topology.WindowedKey[string]{Key: "k", Window: topology.Window{Start: 60_000, End: 120_000}}
	if err := newWriter(t, c.config(), topic).Write(t.Context(), key, 7); err != nil {
		t.Fatal(err)
	}
	view, err := stream.OpenTopicView(t.Context(), c.config(), topic)
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	if n, found, err := view.Get(key); n != 7 || !found || err != nil {
		t.Errorf("%d, %v, %v", n, found, err)
	}
}
