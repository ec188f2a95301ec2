package run

import (
	"bytes"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/state"
)

// This file has a plan.RowOwner for each layout of rows in this package. When you add a kind of rows to a store, add it here.

// KeyAfter returns the owner of a row whose key is the key of its records behind a prefix of n bytes.
func KeyAfter(key []byte, n int) (plan.Owner, error) {
	if len(key) < n {
		return plan.Owner{}, plan.ErrRowLayout
	}
	return plan.Owner{Key: NotNil(key[n:])}, nil
}

// SizedKey returns the owner of a row whose key begins with the key of its records, see [AppendSized].
func SizedKey(key, _ []byte) (plan.Owner, error) {
	own, _, ok := CutSized(key)
	if !ok {
		return plan.Owner{}, plan.ErrRowLayout
	}
	return plan.Owner{Key: NotNil(own)}, nil
}

// TableOwner returns the owners of a store whose keys are those of package statekey.
func TableOwner(kind state.Kind) plan.RowOwner {
	return func(key, _ []byte) (plan.Owner, error) {
		start, _, _ := statekey.SplitWindowKey(key)
		switch {
		case kind.Expires() && start < 0, kind == state.Versioned && bytes.Equal(key, statekey.VersionClockKey()):
			return plan.Owner{All: true}, nil // a note of the operator, such as the mark of its clock
		case kind == state.Window:
			return KeyAfter(key, statekey.WindowStartSize)
		case kind == state.Session:
			return KeyAfter(key, statekey.SessionSpanSize)
		case kind == state.KeyValue:
			return KeyAfter(key, 0)
		}
		own, _, ok := statekey.SplitVersionKey([]byte{}, key)
		if !ok {
			return plan.Owner{}, plan.ErrRowLayout
		}
		return plan.Owner{Key: own}, nil
	}
}

// IndexOwner is the plan.RowOwner of a [timeIndex] whose ids are keys: that of timers, of a time-to-live, and of [Queues].
func IndexOwner(key, _ []byte) (plan.Owner, error) {
	if bytes.Equal(key, sequenceKey) || bytes.Equal(key, expiryMark) {
		return plan.Owner{All: true}, nil
	}
	if len(key) > 0 {
		switch key[0] {
		case keyPrefix:
			return KeyAfter(key, 1)
		case pendingPrefix, linkPrefix:
			return KeyAfter(key, 1+8)
		}
	}
	return plan.Owner{}, plan.ErrRowLayout
}

// BacklogOwner is the plan.RowOwner of a [Backlog]. Its rows are under sequence numbers, which never repeat in a task.
func BacklogOwner(_, row []byte) (plan.Owner, error) {
	if row == nil {
		return plan.Owner{All: true}, nil
	}
	parsed, err := parseBacklogRow(row)
	return plan.Owner{Key: parsed.record.Key}, err
}

// DelayOwner is the plan.RowOwner of [Delay].
func DelayOwner(key, row []byte) (plan.Owner, error) {
	if bytes.Equal(key, sequenceKey) {
		return plan.Owner{All: true}, nil
	}
	return BacklogOwner(key, row)
}

// CheckSameKey returns an error if a processor writes another key to a store than that of the record or timer that it handles. A
// punctuation has no key, and may write all keys that the store has.
func CheckSameKey[K any](c *Context, store string, key K) error {
	if c.key == nil || IsCurrentKey(c, key) {
		return nil
	}
	return fmt.Errorf("store %q has SameKeys, but gets the key %s, which is not that of the current record or timer: "+
		"use that key, or remove SameKeys", store, KeyText(key))
}
