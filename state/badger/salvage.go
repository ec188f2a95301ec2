package badger

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/state"
)

// This file opens a damaged event store. If the events topic is lost, the store is the last copy, and one bad page must
// not cost all of its events. Events never change, so each readable row is correct even if its neighbors are gone.

// errSalvaged is the value of engine.failed from the salvage until the store is cleared.
var errSalvaged = fmt.Errorf("badger: %w: only some of its rows could be read, so it must be cleared before it is written", state.ErrDamaged)

// salvage opens the readable rows of the store's last checkpoint, without a position. It deletes no files, and reports whether
// it has found any rows. Unless it has, call unload.
func (e *engine) salvage() (found bool, _ error) {
	if err := retireCheckpoint(e.dir); err != nil {
		return false, err
	}
	c, err := readCheckpointFile(filepath.Join(e.dir, retiredName))
	if cannotOpen(err) {
		return false, err
	}
	if err != nil || c.kind != state.Events {
		return false, nil
	}
	if err := c.buffer.load(e.dir, e.buffer); cannotOpen(err) {
		return false, err
	} else if err != nil {
		e.log.Warn().Err(err).Msg("some of a damaged store's latest events can't be read")
	}
	e.count()
	var readable []run
	for _, m := range c.runs {
		r, err := e.mapRun(m)
		if cannotOpen(err) {
			return false, err
		}
		if err != nil {
			e.log.Warn().Err(err).Int64("events", m.rows).Msg("one of a damaged store's files can't be read")
			continue
		}
		r.listed.Store(true)
		e.recorded = append(e.recorded, r)
		readable = append(readable, readableParts(r)...)
	}
	if len(readable) == 0 && e.buffer.Len() == 0 {
		return false, nil
	}
	e.publish(readable)
	e.position.Store(nil)
	e.failed = errSalvaged
	e.log.Warn().Str("directory", e.dir).
		Msg("an event store is damaged: its readable events are kept until they have been compared with the events topic")
	return true, nil
}

// readableParts returns views of a run that leave out its damage. Each bad page costs at most the rest of its table.
func readableParts(whole run) (parts []run) {
	for rest := whole; ; {
		part := rest
		part.last = nil
		err := scan([]run{rest}, nil, nil, false, func(r row) bool {
			part.last = append(part.last[:0], r.key...)
			return true
		})
		damagedAt := rest.first
		if part.last != nil {
			parts = append(parts, part)
			damagedAt = keyAfter(part.last)
		}
		tableEnd := whole.tables[whole.tableFor(damagedAt)].last
		if err == nil || bytes.Compare(tableEnd, whole.last) >= 0 {
			return parts
		}
		rest.first = keyAfter(tableEnd)
	}
}

// keyAfter returns the smallest key that is greater than key.
func keyAfter(key []byte) []byte { return slices.Concat(key, []byte{0}) }

// retiredName is the name that a damaged store's checkpoint gets. Only salvage reads that file.
const retiredName = checkpointName + ".damaged"

// retireCheckpoint makes sure that the store has no position when it is next opened.
func retireCheckpoint(dir string) error {
	err := os.Rename(filepath.Join(dir, checkpointName), filepath.Join(dir, retiredName))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
