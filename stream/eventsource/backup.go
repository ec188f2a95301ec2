package eventsource

import "errors"

// backupEvents is the number of events after which a snapshot refreshes its encoded backup copy.
//
// An event handler may modify the state in place, so the state can't be trusted after a panic. Without a backup, we
// would have to reapply all of the key's events, and a bad command sent in a loop could cost seconds each time.
// Copying the state before every decision would slow down the good commands instead.
const backupEvents = 256

// maxUnloadable is the maximum number of errors cached in [agent.unloadable].
const maxUnloadable = 1024

// backUp refreshes the snapshot's backup if it is at least backupEvents events out of date.
func (h *handling) backUp(s *snapshot) {
	if s.Version-s.backupVersion < backupEvents {
		return
	}
	if encoded, err := h.snapshotSerde.Append(nil, s); err == nil { // encoding errors surface when the snapshot is stored
		s.backup = encoded
		s.backupVersion = s.Version
	}
}

// restore rebuilds a snapshot from its backup, because a failed decision may have corrupted it. Deleting the snapshot
// would be simpler, but the console needs it to show the key's state.
func (h *handling) restore(spoiled *snapshot) error {
	s, err := h.snapshotSerde.Decode(spoiled.backup) // a nil backup decodes to the empty snapshot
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

// loadOnce returns the key's current state. It caches failures, so that a broken history isn't reread for every
// message.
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
