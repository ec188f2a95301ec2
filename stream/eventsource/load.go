package eventsource

import "fmt"

// maxUnloadable is the maximum number of errors cached in [agent.unloadable].
const maxUnloadable = 1024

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

// load returns the state of the key after all its events. The snapshot usually belongs to the store's cache.
func (h *handling) load() (*snapshot, error) {
	s, found, err := h.snapshots.Get(h.c, h.key)
	if err != nil {
		return nil, err
	}
	if !found || s.epoch != h.epoch {
		s = &snapshot{epoch: h.epoch, stale: true}
	}
	if !s.stale {
		return s, nil
	}
	stored := *s
	if err := h.refresh(s); err != nil {
		return nil, err
	}
	if err := h.auditRefold(stored, s); err != nil {
		return nil, err
	}
	if s.Version > s.backup.version {
		if err := h.snapshots.Put(h.c, h.key, s); err != nil {
			return nil, err
		}
	}
	if err := h.offerToAudit(s); err != nil {
		return nil, err
	}
	return s, h.refresh(s) // storing and auditing encode the state, and a marshal method may have modified it
}

func (h *handling) refresh(s *snapshot) error { return s.refresh(h.def, h.history, h.key) }

// rollBack undoes a decision's changes to s. before is a shallow copy from before the decision, whose state the
// decision may have modified in place.
func (h *handling) rollBack(s *snapshot, before snapshot) error {
	*s = before
	s.State = nil
	s.stale = true
	if err := h.refresh(s); err != nil || s.Version == s.backup.version {
		return err
	}
	// Renew the backup, so that a bad command that is sent in a loop doesn't fold the same events each time.
	if _, err := h.encode(s); err != nil {
		return err
	}
	return h.refresh(s)
}

// encode encodes the key's state, and leaves a hint if the state doesn't survive JSON.
func (h *handling) encode(s *snapshot) (encodedState, error) {
	encoded, err := s.encode(h.def)
	if encoded.loss != "" {
		h.noteRefold(encoded.loss)
	}
	return encoded, err
}

// noteRefold records why the key's events have to be folded again, for a hint about the cost.
func (h *handling) noteRefold(reason string) { h.whyRefolds = fmt.Sprintf("key %q: %s", h.key, reason) }
