package brokersim

import (
	"math/rand/v2"
	"runtime/debug"
	"time"
)

// epoch is the wall time at the start of the simulation.
var epoch = time.Unix(1_700_000_000, 0)

// Scheduler runs events in virtual time, one at a time. An event may run a task, which may block.
type Scheduler struct {
	// Random is the only source of randomness in a run.
	Random *rand.Rand

	now     time.Duration
	order   int
	events  eventQueue
	current *task
	idle    []*task
	lives   []*Life // processes that are still alive
	trace   digest  // hash of all events
	steps   int
	failed  func(format string, args ...any)

	progress func() // see Config.Progress
}

func newScheduler(seed uint64, failed func(string, ...any)) *Scheduler {
	return &Scheduler{Random: rand.New(rand.NewPCG(seed, 6)), failed: failed}
}

// Elapsed returns the virtual time since the start of the run.
func (s *Scheduler) Elapsed() time.Duration { return s.now }

// Time returns the wall time.
func (s *Scheduler) Time() time.Time { return epoch.Add(s.now) }

// Between returns a random duration in [low, high).
func (s *Scheduler) Between(low, high time.Duration) time.Duration {
	return low + time.Duration(s.Random.Int64N(int64(high-low)))
}

// Chance returns true with probability n/1000.
func (s *Scheduler) Chance(n int) bool { return s.Random.IntN(1000) < n }

// After calls run after d.
func (s *Scheduler) After(d time.Duration, run func()) { s.push(d, nil, run) }

func (s *Scheduler) push(d time.Duration, l *Life, run func()) {
	s.order++
	s.events.push(event{s.now + max(d, 0), s.order, l, run})
}

// note adds an event to the trace.
func (s *Scheduler) note(kind string, values ...int64) {
	s.trace.word(uint64(s.now))
	s.trace.bytes([]byte(kind))
	for _, v := range values {
		s.trace.word(uint64(v))
	}
}

// run processes events until the end time, until the queue is empty, or until done returns true. It reports whether
// done returned true.
func (s *Scheduler) run(end time.Duration, done func() bool) bool {
	for at, ok := s.events.next(); ok && at <= end; at, ok = s.events.next() {
		if s.progress != nil && at/time.Second != s.now/time.Second {
			s.progress()
		}
		s.now = at
		s.steps++
		s.happen(s.events.pop())
		if done() {
			return true
		}
	}
	s.now = max(s.now, end)
	return false
}

func (s *Scheduler) happen(e event) {
	defer s.guard()
	if e.life == nil {
		e.run()
	} else {
		e.life.do(e.run)
	}
}

// guard turns a panic of the tested code into a violation. It must be deferred.
func (s *Scheduler) guard() {
	if v := recover(); v != nil {
		s.failed("I10: panic: %v\n%s", v, debug.Stack())
	}
}

// reader is a source of random bytes that depends on the seed.
type reader struct{ s *Scheduler }

func (r reader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(r.s.Random.Uint32())
	}
	return len(p), nil
}
