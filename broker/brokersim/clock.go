package brokersim

import (
	"time"
	"unsafe"
)

// wallClock is the wall clock of a node. It may be wrong, jump and drift. Timers do not follow it:
// they use the time of the scheduler.
type wallClock struct {
	offset time.Duration // the clock's error when it was last set
	since  time.Duration
	drift  int // milliseconds that it gains per second
}

func (w *wallClock) ahead(now time.Duration) time.Duration {
	return w.offset + (now-w.since)/1000*time.Duration(w.drift)
}

// time returns the node's equivalent of time.Now. The result has both a wall reading and a monotonic reading, so the
// broker is exposed to clock jumps in exactly the places where a real process would be.
func (n *machine) time() time.Time {
	s := n.c.s
	return WithMonotonic(epoch.Add(s.now+n.wall.ahead(s.now)), s.now+time.Second)
}

// WithMonotonic returns t with the given monotonic reading. Package time has no API for this, so we rely on its
// internal representation. The first word holds a flag bit, 33 bits of seconds since 1885 and 30 bits of nanoseconds.
// The second word holds the monotonic reading. TestTimesHaveTwoReadings guards this assumption.
func WithMonotonic(t time.Time, reading time.Duration) time.Time {
	const from1885 = 2_682_288_000 // seconds from 1885 to 1970
	words := (*[2]uint64)(unsafe.Pointer(&t))
	words[0] = 1<<63 | uint64(t.Unix()+from1885)<<30 | uint64(t.Nanosecond())
	words[1] = uint64(reading)
	return t
}

// setClock makes a node's clock jump by seconds to hours, makes it drift, or corrects it.
func (c *Cluster) setClock(n *machine, jump time.Duration, drift int) {
	n.wall = wallClock{offset: n.wall.ahead(c.s.now) + jump, since: c.s.now, drift: drift}
	if most := 4 * time.Hour; n.wall.offset > most || n.wall.offset < -most {
		n.wall.offset = jump // as if the clock had been corrected before this jump
	}
	c.Say("the clock of node %d is ahead by %v", n.id, n.wall.offset)
}

// jump returns a random size for a clock jump, from a second to a couple of hours.
func (c *Cluster) jump() time.Duration {
	return c.s.Between(time.Second, 2*time.Second) << c.s.Random.IntN(13)
}
