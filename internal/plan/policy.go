package plan

import "time"

// Policy defines what happens to a record that an operator, a source or a sink cannot process.
type Policy struct {
	// Skip drops the record. Otherwise its task, source or sink fails.
	Skip bool
	// DeadLetter is the topic for dropped records, or "".
	DeadLetter string
	// Attempts is the number of times a record is tried before the rest of the policy applies. Backoff is the initial
	// pause between attempts.
	Attempts int
	Backoff  time.Duration
	// PauseAfter is the number of consecutive records that are dropped before the processing pauses, or 0.
	PauseAfter int
}
