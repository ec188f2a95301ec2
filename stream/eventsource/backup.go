package eventsource

import "errors"

// The function for an event may change the state in place, so after a panic that state is useless. Computing it from all events again would let
// one bad command, sent in a loop, cost seconds each time. Copying the state before each decision would slow down all others. So a snapshot
// keeps an encoded copy of itself that is at most backupEvents behind.
const backupEvents = 256

// maxUnloadable limits [agent.unloadable].
const maxUnloadable = 1024

// backUp renews the copy of a snapshot if that is necessary.
func (t *turn) backUp(s *snapshot) {
	if s.Version-s.backupVersion < backupEvents {
		return
	}
	if encoded, err := t.snapshotSerde.Append(nil, s); err == nil { // the store reports an error
		s.backup, s.backupVersion = encoded, s.Version
	}
}

// restore replaces a snapshot that a failed decision may have changed. The key keeps one, so that the console can show its state.
func (t *turn) restore(spoiled *snapshot) error {
	s, err := t.snapshotSerde.Decode(spoiled.backup) // without a copy it is the empty one
	if err == nil {
		s.backup, s.backupVersion = spoiled.backup, spoiled.backupVersion
		if err = s.catchUp(t.def, t.history, t.key); err == nil && s.Version > 0 {
			s.current = true
			return t.snapshots.Put(t.c, t.key, s)
		}
	}
	return errors.Join(err, t.snapshots.Delete(t.c, t.key))
}

// loadOnce is [turn.load], but does not read the events of a key again that have failed before.
func (t *turn) loadOnce() (*snapshot, error) {
	if err := t.unloadable[t.key]; err != nil {
		return nil, err
	}
	s, err := t.load()
	if err != nil {
		if len(t.unloadable) == maxUnloadable {
			clear(t.unloadable)
		}
		t.unloadable[t.key] = err
	}
	return s, err
}
