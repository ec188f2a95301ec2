package changelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
)

// The changelog of a store of events is a topic that people know, and sooner or later one of them writes to it by mistake. Such a record can
// never be removed, so it must neither stop the app nor change an event:
//
//   - A record without a key or a version is left out.
//   - A record from a transaction always counts. Apps and imports write those, one at a time. If it has the version of an earlier stray
//     record, the app has not seen that, and has acknowledged its own.
//   - Any other record counts only if its key has no event with that version yet.

// Strays describes the records that a restore has left out.
type Strays struct {
	Count int
	// First describes the first one.
	First error
}

// TakeStrays returns the records that were left out since the last call.
func (s *Store) TakeStrays() (strays Strays) {
	strays = s.strays
	s.strays = Strays{}
	return strays
}

// Inherit adds an event that a rescale has left in another partition. If a restore starts without a checkpoint, call
// Inherit for all such events first. No checkpoint is made meanwhile, so a store that has a checkpoint has all of them.
func (s *Store) Inherit(event *Record) error {
	if err := s.restorer.addEvent(event); err != nil || s.restorer.batch.Bytes() < loadBytes {
		return err
	}
	return s.restorer.load()
}

// addEvent is add for a store of events.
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
		err = r.engine.Apply(&r.batch) // unlike Load, it leaves the engine readable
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
