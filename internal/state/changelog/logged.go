package changelog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/state/rowtable"
	"github.com/leatlog/leat/state"
)

// loggedConfig configures a [logged].
type loggedConfig struct {
	Spec   state.Spec
	Engine state.Engine
	// Append sends a changelog record. It must copy key and value. A nil value is a tombstone.
	// timestamp is in ms. Required unless Spec.NoChangelog is set.
	Append func(key, value []byte, timestamp int64) error
	// CheckpointBytes is the number of committed bytes that triggers a checkpoint, and so limits how much a restart must
	// replay. The default is 256 MiB, which replays in a few seconds. With a smaller value, a large store would write
	// rows twice: once for the checkpoint, and again soon after when it spills its write buffer.
	CheckpointBytes int64
	// CheckpointInterval is the time between checkpoints while there are committed writes. The default is 10 s.
	CheckpointInterval time.Duration
}

const (
	defaultCheckpointBytes    = 256 << 20
	defaultCheckpointInterval = 10 * time.Second
)

// logged is the part of a [Store] that operators use. It sends writes to the changelog at once, and keeps them in an
// overlay until Commit.
type logged struct {
	cfg     loggedConfig
	overlay overlay
	key     []byte // scratch buffer for changelog keys
	windows recentWindows
	expired *expired // nil if rows do not expire or there is no changelog

	uncheckpointed   int64     // bytes committed since the last checkpoint
	checkpointed     time.Time // time of the last checkpoint, or of the first call of CheckpointDue
	closed, unlogged bool
}

var _ plan.Store = (*logged)(nil)

// newLogged wraps cfg.Engine and takes ownership of it. The engine must be restored before the store is used; see
// [restorer].
func newLogged(cfg loggedConfig) (*logged, error) {
	if err := cfg.Spec.Validate(); err != nil {
		return nil, err
	}
	if cfg.Append == nil && !cfg.Spec.NoChangelog {
		return nil, fmt.Errorf("changelog: store %q has a changelog and loggedConfig.Append is nil: set it or set Spec.NoChangelog", cfg.Spec.Name)
	}
	cfg.CheckpointBytes = cmp.Or(cfg.CheckpointBytes, defaultCheckpointBytes)
	cfg.CheckpointInterval = cmp.Or(cfg.CheckpointInterval, defaultCheckpointInterval)
	if cfg.CheckpointBytes < 0 || cfg.CheckpointInterval < 0 {
		return nil, fmt.Errorf("changelog: store %q: checkpoints every %d bytes and %v: neither may be negative",
			cfg.Spec.Name, cfg.CheckpointBytes, cfg.CheckpointInterval)
	}
	l := &logged{cfg: cfg, key: []byte{}} // nil would turn an empty key into a record without a key
	if cfg.Spec.Kind.Expires() && cfg.Append != nil {
		l.expired = newExpired(cfg.Spec.Retention.Milliseconds())
	}
	return l, nil
}

// Engine returns the underlying engine, which holds only committed state.
func (l *logged) Engine() state.Engine { return l.cfg.Engine }

// Size returns the approximate size of the committed state in bytes.
func (l *logged) Size() int64 { return l.cfg.Engine.Size() }

// Get implements state.Reader.
func (l *logged) Get(dst, key []byte) ([]byte, bool, error) {
	if l.closed {
		return dst, false, state.ErrClosed
	}
	if row, ok := l.overlay.rows.Get(key); ok {
		if row.Deleted {
			return dst, false, nil
		}
		return append(dst, row.Value()...), true, nil
	}
	if l.overlay.expired(key) {
		return dst, false, nil
	}
	if l.cfg.Spec.Kind == state.Window {
		l.windows.note(key)
	}
	return l.cfg.Engine.Get(dst, key)
}

// Scan implements state.Reader. fn must not write to the store.
func (l *logged) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	if l.closed {
		return state.ErrClosed
	}
	if from != nil && to != nil && bytes.Compare(from, to) >= 0 {
		return nil
	}
	newer := l.overlay.within(from, to, reverse)
	if l.overlay.expired(from) {
		from = l.overlay.floor
	}
	return rowtable.Merge(newer, func(visit rowtable.Visitor) error {
		if to != nil && bytes.Compare(from, to) >= 0 {
			return nil
		}
		return l.cfg.Engine.Scan(from, to, reverse, visit)
	}, reverse, fn)
}

// Put implements plan.Store. Every call writes a changelog record, so operators cache their writes and call Put once
// per key per commit.
func (l *logged) Put(key, value []byte, timestamp int64) error {
	if err := l.log(key, value, timestamp); err != nil {
		return err
	}
	l.overlay.put(key, value)
	return nil
}

// Delete implements plan.Store.
func (l *logged) Delete(key []byte, timestamp int64) error { return l.Put(key, nil, timestamp) }

// DeleteBefore implements plan.Store.
func (l *logged) DeleteBefore(bound []byte) error {
	if l.closed {
		return state.ErrClosed
	}
	l.overlay.removeBefore(bound)
	if l.expired != nil {
		time, _, _ := statekey.SplitWindowKey(bound)
		l.expired.nextFloor = max(l.expired.nextFloor, time)
		return l.renewMetadata()
	}
	return nil
}

func (l *logged) log(key, value []byte, timestamp int64) error {
	if l.closed {
		return state.ErrClosed
	}
	var ok bool
	if l.cfg.Spec.Kind == state.Events {
		l.key, ok = statekey.KeyOfEvent(l.key[:0], key, value)
		if !ok {
			return fmt.Errorf("changelog: store %q: the value for key %x is not an event with the version in that key", l.cfg.Spec.Name, key)
		}
	} else {
		l.key, ok = statekey.ChangelogKey(l.key[:0], l.cfg.Spec.Kind, key)
		if !ok {
			return fmt.Errorf("changelog: store %q: key %x is too short for a %v store: build it with statekey.WindowKey or statekey.SessionKey",
				l.cfg.Spec.Name, key, l.cfg.Spec.Kind)
		}
	}
	if l.cfg.Append == nil || l.unlogged {
		return nil
	}
	if err := l.cfg.Append(l.key, value, timestamp); err != nil {
		return fmt.Errorf("changelog: store %q: %w", l.cfg.Spec.Name, err)
	}
	if l.expired != nil {
		l.expired.wrote(key)
	}
	return nil
}

// Dirty reports whether there are writes since the last Commit or Abort.
func (l *logged) Dirty() bool { return l.overlay.rows.Len() > 0 || l.overlay.floor != nil }

// UncommittedBytes returns the memory used by uncommitted writes.
func (l *logged) UncommittedBytes() int { return l.overlay.rows.Bytes() }

// spareBatches is shared by all stores. If each store had its own batch, it would keep the keys of its largest commit forever.
var spareBatches = sync.Pool{New: func() any { return new(state.Batch) }}

// Commit applies the writes since the last Commit to the engine. Call it after the changelog
// records are committed. After an error, restart the task: the store is then restored from the
// changelog.
func (l *logged) Commit() error {
	if l.closed {
		return state.ErrClosed
	}
	if !l.Dirty() {
		return nil
	}
	batch := spareBatches.Get().(*state.Batch)
	defer spareBatches.Put(batch)
	defer batch.Reset()
	l.overlay.appendTo(batch)
	if err := l.cfg.Engine.Apply(batch); err != nil {
		return fmt.Errorf("changelog: store %q: apply a commit: %w", l.cfg.Spec.Name, err)
	}
	l.uncheckpointed += int64(batch.Bytes()) + 1
	l.overlay.reset()
	return nil
}

// Unlogged stops sending writes to the changelog until the next Abort. The caller must call Abort before committing
// again.
func (l *logged) Unlogged() { l.unlogged = true }

// Abort drops the writes since the last Commit.
func (l *logged) Abort() {
	l.unlogged = false
	l.overlay.reset()
	if l.expired != nil {
		l.expired.aborted()
	}
}

// CheckpointDue reports whether it is time for a checkpoint. It returns false if nothing was
// committed since the last one.
func (l *logged) CheckpointDue(now time.Time) bool {
	if l.checkpointed.IsZero() {
		l.checkpointed = now
	}
	return l.uncheckpointed > 0 &&
		(l.uncheckpointed >= l.cfg.CheckpointBytes || now.Sub(l.checkpointed) >= l.cfg.CheckpointInterval)
}

// checkpoint makes the committed state durable. All changelog records before p.Offset must be
// committed and applied, as after Commit.
func (l *logged) checkpoint(p state.Position, now time.Time) error {
	if l.closed {
		return state.ErrClosed
	}
	if err := l.cfg.Engine.Checkpoint(p); err != nil {
		return fmt.Errorf("changelog: store %q: checkpoint at offset %d: %w", l.cfg.Spec.Name, p.Offset, err)
	}
	l.uncheckpointed = 0
	l.checkpointed = now
	return nil
}

// Close drops uncommitted writes and closes the engine without a checkpoint.
func (l *logged) Close() error {
	if l.closed {
		return state.ErrClosed
	}
	l.closed = true
	l.overlay.reset()
	return l.cfg.Engine.Close()
}

// errForeignRecord means that a changelog contains a record that does not belong to the store.
var errForeignRecord = errors.New("changelog: the topic has a record that does not belong to the store")
