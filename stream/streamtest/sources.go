package streamtest

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
)

// SourceInput returns an input that stands in for the source of a FromSource or TableFromSource. The driver never calls a
// source, so the test needs no files and no database.
func (d *Driver) SourceInput[K, V any](name string) *Input[K, V] {
	d.t.Helper()
	feed := d.plan.FeedOf(plan.FeedTopic(appID, name))
	if feed == nil {
		d.t.Fatalf("streamtest: the topology has no source with the name %q", name)
		return nil
	}
	topic, ok := feed.Serdes.(topology.Topic[K, V])
	if !ok {
		d.t.Fatalf("streamtest: source %q writes a %T, not a %T", name, feed.Serdes, topic)
	}
	topic.Name = feed.Topic
	return d.Input(topic)
}

// SendSnapshot sends a row as part of a TableFromSource's initial snapshot. Snapshot rows are ordered before all
// other input, regardless of timestamps, so send them first.
func (in *Input[K, V]) SendSnapshot(key K, value V) {
	d := in.driver
	d.t.Helper()
	if feed := d.plan.FeedOf(in.topic.Name); feed == nil || !feed.Table {
		d.t.Fatalf("streamtest: topic %q doesn't belong to a TableFromSource, so it has no snapshot: use Send", in.topic.Name)
	}
	in.Send(key, value, d.now, topology.Header{Key: plan.HeaderSnapshot})
}
