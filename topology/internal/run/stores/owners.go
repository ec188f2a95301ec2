package stores

import (
	"bytes"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/run"
)

// This file defines a plan.RowOwner for each row layout that several operators share. If you add a new kind of row to
// a store, handle it here too.

// SizedKey returns the owner of a row whose store key begins with the length-prefixed record key. See [AppendSized].
func SizedKey(key, _ []byte) (plan.Owner, error) {
	own, _, ok := CutSized(key)
	if !ok {
		return plan.Owner{}, plan.ErrRowLayout
	}
	return plan.Owner{Key: run.NotNil(own)}, nil
}

// TableOwner returns the plan.RowOwner for a store that uses the key layouts in package statekey.
//
//go:noinline
func TableOwner(kind state.Kind) plan.RowOwner {
	return func(key, _ []byte) (plan.Owner, error) {
		switch {
		case isClockKey(kind, key):
			return plan.Owner{All: true}, nil // every task needs the clock row
		case kind == state.Window:
			return run.KeyAfter(key, statekey.WindowStartSize)
		case kind == state.Session:
			return run.KeyAfter(key, statekey.SessionSpanSize)
		case kind == state.KeyValue:
			return run.KeyAfter(key, 0)
		}
		return VersionOwner(key)
	}
}

// VersionOwner returns the owner of a key that [statekey.VersionKey] has built.
func VersionOwner(key []byte) (plan.Owner, error) {
	own, _, ok := statekey.SplitVersionKey([]byte{}, key)
	if !ok {
		return plan.Owner{}, plan.ErrRowLayout
	}
	return plan.Owner{Key: own}, nil
}

// isClockKey reports whether a store key belongs to the operator's clock or its other metadata, rather than to a record key.
func isClockKey(kind state.Kind, key []byte) bool {
	if kind == state.Versioned {
		return bytes.Equal(key, statekey.VersionClockKey())
	}
	start, _, _ := statekey.SplitWindowKey(key)
	return kind.Expires() && start < 0
}
