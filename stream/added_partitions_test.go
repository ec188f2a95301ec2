package stream_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

func TestWriterFollowsAddedPartitions(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	topic := textTopic(c.topic("words", 1))
	w := newWriter(t, c.config(), topic)
	end := func(partition int32) int64 {
		offset, _ := c.client.ListOffset(t.Context(), client.Partition{Topic: topic.Name, Partition: partition}, client.LatestOffset)
		return offset
	}
	if err := w.Write(t.Context(), "first", ""); err != nil {
		t.Fatal(err)
	}
	c.grow(topic.Name, 3)
	if err := w.WriteToAll(t.Context(), &topology.Record[string, string]{Key: "tick"}); err != nil || end(0) != 2 || end(1) != 1 || end(2) != 1 {
		t.Fatalf("after WriteToAll, the partitions end at %d, %d and %d: %v", end(0), end(1), end(2), err)
	}
	c.grow(topic.Name, 4)
	key := "k"
	for client.PartitionOf([]byte(key), 4) != 3 {
		key += "k"
	}
	await.True(t, "the writer uses the new partition", func() bool { return w.Write(t.Context(), key, "") == nil && end(3) > 0 })
}

// Keys move between old and new partitions in both directions, so no order of reading the partitions is right for all of them.
func TestTablesOfATopicWithAddedPartitions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	rows := textTopic(c.topic("rows", 3))
	in := c.topic("in", 1)
	out := c.topic("out", 1)
	want := map[string]string{}
	write := func(timestamp int64, value func(i int) []byte) {
		w, err := c.client.NewWriter(rows.Name, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		records := keyed(0, 60)
		for i := range records {
			records[i].Timestamp = timestamp
			records[i].Value = value(i)
			want[fmt.Sprint(i)] = string(value(i))
			if value(i) == nil {
				delete(want, fmt.Sprint(i))
			}
		}
		if err := w.Write(t.Context(), records...); err != nil {
			t.Fatal(err)
		}
	}
	write(1, func(int) []byte { return []byte("old") })
	c.grow(rows.Name, 4)
	write(2, func(i int) []byte { return [][]byte{[]byte("new"), nil}[i%2] })

	view, err := stream.OpenTopicView(t.Context(), c.config(), rows)
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	got := map[string]string{}
	for row := range view.All() {
		got[row.Key] = row.Value
	}
	if !maps.Equal(got, want) {
		t.Errorf("the view has %v", got)
	}

	top := topology.New()
	keys := top.From(textTopic(in)).Map(func(key, _ string) (string, string) { return key, key })
	keys.JoinGlobal(top.Global(rows), func(key string) string { return key }, func(_, row string) string { return row }).To(textTopic(out))
	c.produce(in, keyed(0, 59)...)
	c.start(build(t, top), nil)
	clear(got)
	c.reader(out).until("the last key", func(r plan.Record) bool { got[string(r.Key)] = string(r.Value); return string(r.Key) == "58" })
	if !maps.Equal(got, want) {
		t.Errorf("the global table has %v", got)
	}
}
