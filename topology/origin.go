package topology

import (
	"fmt"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/topology/internal/run"
)

// Origin is a record's position in the topic from which the app or its Kafka source has read it. See [KeepOrigin].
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
//
// With package kafkasource, the origin is the record's position on the other cluster. Records that the source copied before
// you added the option have no origin, not even in a rebuild. With any other source, the origin is the record's position in the
// source's own topic.
func KeepOrigin() SourceOption { return option(func(o *options) { o.keepsOrigin = true }) }

// Origin returns the position of the input record from which r was derived. ok is false unless that record's source has
// the option [KeepOrigin], and r still has its headers.
func (r *Record[K, V]) Origin[_ onUse]() (origin Origin, ok bool) {
	origin.Topic, origin.Partition, origin.Offset, ok = run.ParseOrigin(r.Header(run.HeaderOrigin))
	return origin, ok
}

// copiedOrigins handles the origins of a source that copies another cluster's topic. Only the source knows a record's
// original position, so the position is stored with the copy. The zero value is for any other source.
type copiedOrigins struct {
	position run.OriginalPosition
	keep     bool
}

// takeCopiedOrigins takes over [KeepOrigin] from o if src copies a topic. Otherwise the reader of the source's topic
// would replace each original position with the position of the copy.
func takeCopiedOrigins(src any, o *options) copiedOrigins {
	copier, copiesTopic := src.(sealed.Holder[run.OriginalPosition])
	if !copiesTopic {
		return copiedOrigins{}
	}
	origins := copiedOrigins{position: sealed.Open(copier), keep: o.keepsOrigin}
	o.keepsOrigin = false
	return origins
}

// headers returns the headers to store with a source's record.
func (c copiedOrigins) headers(given []Header, origin fmt.Stringer) []Header {
	if c.position == nil {
		return given
	}
	given = run.WithoutOrigin(given) // the other cluster's producers must not be able to forge an origin
	if !c.keep {
		return given
	}
	// The origin comes first, because an upstream app's time header has to remain the last one.
	return append([]Header{{Key: run.HeaderOrigin, Value: run.EncodeOrigin(c.position(origin))}}, given...)
}
