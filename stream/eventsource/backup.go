package eventsource

import "errors"

// The function for an event may change the state in place, so after a panic that state is useless. Computing it from all events again would let
// one bad command, sent in a loop, cost seconds each time. Copying the state before each decision would slow down all others. So a snapshot
// keeps an encoded copy of itself that is at most backupEvents behind.
const backupEvents = 256

// maxUnloadable limits [agent.unloadable].
const maxUnloadable = 1024

// backUp renews the copy of a snapshot if that is necessary.
func (h *handling) backUp(s *snapshot) {
	if s.Version-s.backupVersion < backupEvents {
		return
	}
	if encoded, err := h.snapshotSerde.Append(nil, s); err == nil { // the store reports an error
		s.backup = encoded
		s.backupVersion = s.Version
	}
}

// restore replaces a snapshot that a failed decision may have changed. The key keeps one, so that the console can show its state.
func (h *handling) restore(spoiled *snapshot) error {
	s, err := h.snapshotSerde.Decode(spoiled.backup) // without a copy it is the empty one
	if err == nil {
		s.epoch = h.epoch
		s.backup = spoiled.backup
		s.backupVersion = spoiled.backupVersion
		if err = s.catchUp(h.def, h.history, h.key); err == nil && s.Version > 0 {
			s.current = true
			return h.snapshots.Put(h.c, h.key, s)
		}
	}
	return errors.Join(err, h.snapshots.Delete(h.c, h.key))
}

// loadOnce is [handling.load], but does not read the events of a key again that have failed before.
func (h *handling) loadOnce() (*snapshot, error) {
	if err := h.unloadable[h.key]; err != nil {
		return nil, err
	}
	s, err := h.load()
	if err != nil {
		if len(h.unloadable) == maxUnloadable {
			clear(h.unloadable)
		}
		h.unloadable[h.key] = err
	}
	return s, err
}
