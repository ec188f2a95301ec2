package changelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// An event store's changelog is a user-visible topic, so sooner or later someone will write to it by mistake. Such a
// stray record can never be removed, so it must not stop the app or overwrite an event. A restore applies these rules:
//
//   - A record without a key or a version is skipped.
//   - A transactional record always wins. These records come from apps and imports, which never write concurrently.
//     If an earlier stray record has the same version, the app never saw the stray and has already acknowledged its
//     own event.
//   - A non-transactional record is accepted only if its key has no event with that version yet.

// Strays describes the invalid records that a restore skipped.
type Strays struct {
	Count int
	// First explains why the first such record was skipped.
	First error
}

// TakeStrays reports the records skipped since the previous call.
func (s *Store) TakeStrays() (strays Strays) {
	strays = s.strays
	s.strays = Strays{}
	return strays
}

// Inherit adds an event that was written to a different partition before a rescale. If a restore starts without a
// checkpoint, call Inherit for all such events first. Inherit never checkpoints, so any store with a checkpoint
// already contains all of its inherited events.
func (s *Store) Inherit(event *Record) error {
	if err := s.restorer.addEvent(event); err != nil || s.restorer.batch.Bytes() < loadBytes {
		return err
	}
	return s.restorer.load()
}

// addEvent applies one changelog record to an event store, skipping strays.
func (r *restorer) addEvent(record *Record) error {
	r.records++
	version, isEvent := statekey.EventVersion(record.Value)
	if !isEvent || record.Key == nil {
		r.leaveOut(record, "is not an event with a key and a version")
		return nil
	}
	r.key = statekey.VersionKey(r.key[:0], record.Key, version)
	if record.Transactional {
		r.batch.Put(r.key, record.Value)
		return nil
	}
	if err := r.load(); err != nil {
		return err
	}
	stored, found, err := r.engine.Get(nil, r.key)
	if errors.Is(err, state.ErrRestoring) {
		if err = r.engine.FinishLoad(context.Background()); err == nil {
			stored, found, err = r.engine.Get(nil, r.key)
		}
	}
	switch {
	case err == nil && !found:
		r.batch.Put(r.key, record.Value)
		err = r.engine.Apply(&r.batch) // flush with Apply, since Load would make the next lookup fail
		r.batch.Reset()
	case err == nil && !bytes.Equal(stored, record.Value):
		r.leaveOut(record, fmt.Sprintf("is a second event with version %d of key %.100q", version, record.Key))
	}
	if err != nil {
		return fmt.Errorf("changelog: restore store %q at offset %d: %w", r.spec.Name, record.Offset, err)
	}
	return nil
}

func (r *restorer) leaveOut(record *Record, why string) {
	r.strays.Count++
	if r.strays.First == nil {
		r.strays.First = fmt.Errorf("the record at offset %d of topic %s is ignored, because it %s: check that only the app writes to the topic",
			record.Offset, r.spec.Topic, why)
	}
}
