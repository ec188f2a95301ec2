package topology

import "time"

// Disorder declares that a partition's records may be out of order by up to bound, as is common with several
// producers. The app then sorts each partition by event time before processing it. This also applies to tables built
// from the stream. Here, an order is joined with the price that was valid when it was placed, even if that price was
// written a little late:
//
//	prices := t.From(topic, topology.Disorder(2*time.Second)).ToVersionedTable("prices", time.Hour)
//
// Sorting delays results: each record waits until partition time has advanced by bound, the partition becomes idle,
// or the input ends. The idle timeout is raised to at least bound, unless you set [IdleTimeout]. A record that
// arrives more than bound late is still processed, but out of order, and the app counts and reports it.
//
// bound must be a whole number of milliseconds. Disorder can't be combined with [MaxAhead] or [Feedback].
func Disorder(bound time.Duration) SourceOption {
	return option(func(o *options) { o.disorder = bound })
}

// disorderOf validates and returns the bound set by [Disorder].
func (t *Topology) disorderOf(source string, o *options) time.Duration {
	switch {
	case o.disorder == 0:
	case o.disorder < 0 || o.disorder%time.Millisecond != 0:
		t.mistake(source, "Disorder is %v: it must be whole milliseconds, and not negative", o.disorder)
	case o.ahead != nil:
		t.mistake(source, "Disorder and MaxAhead can't be combined, because record order must not depend on the clock: "+
			"use TimeGuards or MovesTime to guard against wrong clocks")
	case o.feedback:
		t.mistake(source, "Disorder and Feedback can't be combined, because operators can't wait for records in a cycle: remove one of them")
	}
	return o.disorder
}

// WithoutTimeHeader disables the "leat.turn" header for a topic: [Stream.To] doesn't write it, and [Topology.From]
// ignores it.
//
// While an app catches up, its tasks progress at different speeds, so their output is out of time order. The header
// lets a downstream Leat app restore the order instead of dropping records as late. It adds about 25 bytes to each
// record before compression. Disable it if no Leat app reads the topic, or if apps feed each other in a cycle.
func WithoutTimeHeader() TopicOption { return option(func(o *options) { o.noHandover = true }) }
