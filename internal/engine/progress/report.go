package progress

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Report is what a process has concluded from a snapshot. If each of 100 processes read the offsets of all partitions, the cluster would
// answer the same question 100 times. So one of them does, and passes this on to the others as JSON.
//
// A report needs no trust in its sender or its age. Each statement in it is about offsets, and stays true when they have moved on.
type Report struct {
	// Program is the [Fingerprint] of the sender, and From a number that is different for each of its runs.
	Program, From uint64
	// Topics is a checksum of the ids and sizes of the topics as the sender has last seen them, or 0.
	Topics uint64
	// Progress is by sub-topology. It lacks those for which the snapshot was incomplete.
	Progress map[int]plan.Progress
	Offsets
	// Next describes the next snapshot.
	Next Step
	// Allowance is how long the sender may need to read the next snapshot. Receivers wait that much longer for the next report.
	// Otherwise, on a slow cluster, they would alternate between reports and their own snapshots, and never find a
	// partition idle, see [Receiver.Take].
	Allowance time.Duration
}

// Offsets has a value for each partition of the topics that tasks read. The fields are all nil if the lag was not measured.
type Offsets struct {
	Ends, Stable, Lag map[string][]int64 `json:",omitempty"`
}

// Fingerprint returns a number that is the same for two processes only if their trackers draw the same conclusions. During a deploy they
// may not.
func Fingerprint(p *plan.Physical, limits Limits) uint64 {
	h := fnv.New64a()
	fmt.Fprintln(h, limits)
	for _, sub := range p.SubTopologies {
		fmt.Fprintln(h, sub.ID, sub.NeedsProgress(), sub.Graces)
		for _, s := range sub.Sources {
			fmt.Fprintln(h, s.Name, s.Internal, s.Redrive, s.Timed, s.Ordered, s.Follows, s.Leaders, s.IdleTimeout, s.DisorderMS)
		}
		for _, s := range sub.Sinks {
			fmt.Fprintln(h, s.Name, s.Internal, s.HandsOver, s.Feeds)
		}
	}
	return h.Sum64()
}

// SetLag adds the lag of the topics in a snapshot.
func (r *Report) SetLag(s *Snapshot) {
	r.Ends = map[string][]int64{}
	r.Stable = map[string][]int64{}
	r.Lag = map[string][]int64{}
	for topic := range s.IDs {
		for _, p := range s.Topics[topic] {
			r.Ends[topic] = append(r.Ends[topic], max(p.End, p.Stable))
			r.Stable[topic] = append(r.Stable[topic], p.Stable)
			r.Lag[topic] = append(r.Lag[topic], p.Lag())
		}
	}
}

// Encode returns the report as it is sent.
func (r *Report) Encode() []byte {
	text, _ := json.Marshal(r) // it has only numbers and booleans
	return text
}

// ErrOtherProgram means that a report comes from a program with another fingerprint, which is normal during a deploy.
var ErrOtherProgram = errors.New("the report comes from another program")

// DecodeReport returns a report. It fails if the report is damaged, or with [ErrOtherProgram].
func DecodeReport(text []byte, p *plan.Physical, fingerprint uint64) (*Report, error) {
	r := &Report{}
	switch err := json.Unmarshal(text, r); {
	case err != nil:
		return nil, err
	case r.Program != fingerprint:
		return nil, ErrOtherProgram
	case r.Next.Pause < 0 || r.Next.Pause > 2*longestRest:
		return nil, fmt.Errorf("the report's pause of %v is out of range", r.Next.Pause)
	}
	for id, progress := range r.Progress {
		if id < 0 || id >= len(p.SubTopologies) || len(progress.Inputs) != len(p.SubTopologies[id].Sources) || len(progress.Outputs) != len(p.SubTopologies[id].Sinks) {
			return nil, fmt.Errorf("the report's sub-topology %d does not match the plan", id)
		}
	}
	for topic, stable := range r.Stable {
		if len(stable) != len(r.Lag[topic]) || len(stable) != len(r.Ends[topic]) {
			return nil, fmt.Errorf("the report has conflicting partition counts for topic %q", topic)
		}
	}
	return r, nil
}

// Receiver turns the reports that a process gets, its own and those of others, into the progress for its tasks.
type Receiver struct {
	from  uint64
	count int64
	// last is by sub-topology.
	last map[int]plan.Progress
}

// Take calls set for the sub-topologies of the next report.
//
// A task passes an idle partition only with a snapshot that has begun after the previous one. That is not known of the first report from
// another sender, so it finds no partition idle.
func (c *Receiver) Take(r *Report, set func(sub int, p plan.Progress)) {
	c.count++
	if c.last == nil {
		c.last = map[int]plan.Progress{}
	}
	for sub, p := range r.Progress {
		p.Snapshots = c.count
		p.PauseMS = r.Next.Pause.Milliseconds()
		if r.From != c.from {
			p.Inputs = slices.Clone(p.Inputs)
			for i := range p.Inputs {
				p.Inputs[i].Idle = nil
			}
		}
		if p.Complete == 0 { // a new sender has yet to prove that
			p.Complete = c.last[sub].Complete
			p.Available = c.last[sub].Available
		}
		c.last[sub] = p
		set(sub, p)
	}
	c.from = r.From
}
