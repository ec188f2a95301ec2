package topology

import "time"

// Disorder declares that a record can be up to bound behind earlier records of its partition, as happens with several producers.
// The app then sorts the records of each partition by event time before they get their turn. That holds for streams and for the
// tables that are made of them, so an order finds the price of its time even if that price was written a little later:
//
//	prices := t.From(topic, topology.Disorder(2*time.Second)).ToVersionedTable("prices", time.Hour)
//
// A record waits until its partition has got bound further, has become idle, or the input has ended. So results come later by that
// much. The idle time is at least bound, unless [IdleTimeout] sets it. A record that is further behind is still processed, at the time
// that the sorting has reached. The app counts and reports it.
//
// bound must be whole milliseconds. The option does not go together with [MaxAhead] or [Feedback].
func Disorder(bound time.Duration) SourceOption {
	return option(func(o *options) { o.disorder = bound })
}

// disorderOf returns the setting of [Disorder].
func (t *Topology) disorderOf(source string, o *options) time.Duration {
	switch {
	case o.disorder == 0:
	case o.disorder < 0 || o.disorder%time.Millisecond != 0:
		t.mistake(source, "Disorder has %v: it must be whole milliseconds, and not negative", o.disorder)
	case o.ahead != nil:
		t.mistake(source, "it has Disorder and MaxAhead, but the order of its records must not depend on the clock: "+
			"use TimeGuards or MovesTime against wrong clocks")
	case o.feedback:
		t.mistake(source, "it has Disorder and Feedback, but no operator can wait for the records of a loop: remove one of them")
	}
	return o.disorder
}

// WithoutTimeHeader turns off the header "leat.turn" for a topic: [Stream.To] does not write it, and [Topology.From] ignores it.
//
// The tasks of an app that catches up write their results at different speeds. With the header, another Leat app that reads the
// topic still gets them in order, and loses none as late. It takes about 25 bytes of each record before compression. Turn it off if
// no Leat app reads the topic, or if apps write each other's input in a loop.
func WithoutTimeHeader() TopicOption { return option(func(o *options) { o.noHandover = true }) }
