package topology

import (
	"fmt"

	"github.com/leatlog/leat/topology/internal/run"
)

// Origin is a record's position in the topic from which the app has read it. See [KeepOrigin].
type Origin struct {
	Topic     string
	Partition int32
	Offset    int64
}

// String returns a text such as "orders/3@812".
func (o Origin) String() string { return fmt.Sprintf("%s/%d@%d", o.Topic, o.Partition, o.Offset) }

// KeepOrigin makes a source note each record's topic, partition and offset, so that [Record.Origin] can return them. An
// origin stays the same when the record is processed again, so it can identify the input record in a log or a request.
// If you split a record, as with [Stream.FlatMap], all its results share one origin:
//
//	payments := t.From(topic, topology.KeepOrigin())
//
// The origin travels in the header "leat.origin". So it survives repartitions, delays and calls, but aggregations and tables
// don't pass it on. Outputs omit the header. Records that were already in flight when you added the option have no origin.
func KeepOrigin() SourceOption { return option(func(o *options) { o.keepsOrigin = true }) }

// Origin returns the position of the input record from which r was derived. ok is false unless that record's source has
// the option [KeepOrigin], and r still has its headers.
func (r *Record[K, V]) Origin[_ onUse]() (origin Origin, ok bool) {
	origin.Topic, origin.Partition, origin.Offset, ok = run.ParseOrigin(r.Header(run.HeaderOrigin))
	return origin, ok
}
