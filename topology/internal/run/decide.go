package run

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// versioned has the fields of topology.Versioned.
type versioned[S any] struct {
	State   S
	Version int64
}

// rejection has the fields of topology.Rejection.
type rejection[C any] struct {
	Command C
	Reason  string
	Version int64
}

// Rejected is the error with which a decider rejects a command.
type Rejected struct{ Reason string }

func (r *Rejected) Error() string { return "rejected: " + r.Reason }

// Decider describes a decider, see topology.Decider. The type parameters are those of its keys, states,
// commands and events, then topology.Versioned[S] and topology.Rejection[C].
type Decider[K, S, C, E any, A ~struct {
	State   S
	Version int64
}, J ~struct {
	Command C
	Reason  string
	Version int64
}] struct {
	Input[K, C]
	States  Serde[A]
	Initial func() S
	Decide  func(S, C) ([]E, error)
	Evolve  func(S, E) S
	Expects func(C) (version int64, ok bool)
	// OtherVersion is the reason of a rejection because of Expects.
	OtherVersion string
	// Events and Rejections are the nodes of the two streams.
	Events, Rejections int
}

// Compile creates the operator.
func (spec *Decider[K, S, C, E, A, J]) Compile(i *Instance, n *graph.Node) any {
	t, in := NewKeyedTable(i, n, spec.Key, spec.States, NewEmitter(Next[K, A](i, n), sameKey[K])), NewInlet(i, n, spec.Input)
	events, rejections := Side[K, E](i, spec.Events), Side[K, J](i, spec.Rejections)
	reject := func(r *Record[K, C], reason string, version int64) error {
		return rejections.Send(&Record[K, J]{Key: r.Key, Value: J(rejection[C]{r.Value, reason, version}), Time: r.Time, Headers: r.Headers})
	}
	return inSequence(i, n, func(r *Record[K, C]) error {
		switch {
		case in.NoKey(r):
			return in.Drop(plan.DropNullKey)
		case in.NoValue(r):
			return in.Drop(plan.DropNullValue)
		}
		e, err := t.Entry(r.Key)
		if err != nil {
			return in.Settle(err, r)
		}
		now := versioned[S](t.Cell(e).Value)
		if !e.Present && spec.Initial != nil {
			now.State = spec.Initial()
		}
		if spec.Expects != nil {
			if version, ok := spec.Expects(r.Value); ok && version != now.Version {
				return reject(r, spec.OtherVersion, now.Version)
			}
		}
		decided, err := spec.Decide(now.State, r.Value)
		var rejected *Rejected
		switch {
		case errors.As(err, &rejected):
			return reject(r, rejected.Reason, now.Version)
		case err != nil:
			return in.Handle(err, r)
		case len(decided) == 0:
			return nil
		}
		for _, event := range decided {
			now.State = spec.Evolve(now.State, event)
			now.Version++
		}
		if err := t.check(A(now)); err != nil {
			return in.Handle(err, r)
		}
		t.Set(e, A(now), r.Time.UnixMilli())
		for _, event := range decided {
			if err := events.Send(&Record[K, E]{Key: r.Key, Value: event, Time: r.Time, Headers: r.Headers}); err != nil {
				return err
			}
		}
		return t.Cache.Relieve()
	})
}

// VersionedSerde writes a version, 8 bytes big-endian, and then the state.
type VersionedSerde[S any, A ~struct {
	State   S
	Version int64
}] struct{ State Serde[S] }

// Name implements Serde.
func (s VersionedSerde[S, A]) Name() string { return "versioned(" + s.State.Name() + ")" }

// Append implements Serde.
func (s VersionedSerde[S, A]) Append(dst []byte, a A) ([]byte, error) {
	v := versioned[S](a)
	return s.State.Append(binary.BigEndian.AppendUint64(dst, uint64(v.Version)), v.State)
}

// Decode implements Serde.
func (s VersionedSerde[S, A]) Decode(b []byte) (a A, err error) {
	if len(b) < 8 {
		return a, fmt.Errorf("a versioned state has %d bytes, less than its version", len(b))
	}
	state, err := s.State.Decode(b[8:])
	return A(versioned[S]{state, int64(binary.BigEndian.Uint64(b))}), err
}
