package badger

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"

	"github.com/dgraph-io/badger/v4"
)

// In Leat 0.1, each run was a whole Badger database. This file converts such runs when their store is opened. Restoring the
// store instead would take much longer, and the store may hold the last copy of an entity's events.
//
// Leat 0.2 converts only the stores that it opens. If a task had moved to another process, its event stores and its stores
// without a changelog stay behind unconverted (see [Backend.RemoveUnused]), and are opened when the task returns.

func (m *runInfo) isDatabase() bool {
	return slices.ContainsFunc(m.files, func(f fileSum) bool { return f.name == badger.ManifestFilename })
}

// errConversion marks a conversion that has failed although the old files are intact, so they must be kept.
var errConversion = errors.New("can't convert the store from Leat 0.1, which needs room for a second copy of its largest part")

// convertDatabases rewrites the checkpoint after each run, so it continues after a crash.
func (e *engine) convertDatabases(ctx context.Context, c *checkpoint) error {
	for i, old := range c.runs {
		if !old.isDatabase() {
			continue
		}
		e.log.Info().Int64("bytes", old.size()).Msgf("converting part %d of %d of a store from Leat 0.1", i+1, len(c.runs))
		if err := e.convertDatabase(ctx, c, &c.runs[i]); err != nil {
			return err
		}
	}
	return nil
}

// convertDatabase replaces one of a checkpoint's runs. It needs as much memory and disk space as a merge, so it counts as one.
func (e *engine) convertDatabase(ctx context.Context, c *checkpoint, m *runInfo) error {
	if err := e.backend.merges.Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.backend.merges.Release(1)
	dir := runDir(e.dir, m.number)
	for _, f := range m.files {
		if _, err := readVerified(dir, f); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
	}
	rows := func(visit func(row) bool) error { return eachInDatabase(dir, visit) }
	converted, err := e.writeRun(ctx, e.newRunNumber(), e.backend.config.ReserveBytes, rows)
	if err != nil {
		return fmt.Errorf("%w: %w", errConversion, err)
	}
	if converted.rows != m.rows || !bytes.Equal(converted.last, m.last) {
		return fmt.Errorf("badger has read %d of the %d rows in %s", converted.rows, m.rows, dir)
	}
	converted.first = m.first // the rows before it have expired
	*m = converted
	if err := writeCheckpoint(e.dir, c); err != nil {
		return fmt.Errorf("%w: %w", errConversion, err)
	}
	_ = os.RemoveAll(dir) // the run is no longer listed, so the next start tries again
	return nil
}

// eachInDatabase calls visit for each row until it returns false.
func eachInDatabase(dir string, visit func(row) bool) (err error) {
	options := badger.DefaultOptions(dir).WithReadOnly(true).WithBypassLockGuard(true).WithLogger(nil).WithMetricsEnabled(false)
	db, err := badger.OpenManaged(options.WithCompression(tableOptions.Compression).WithBlockCacheSize(0))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	const version = 1
	txn := db.NewTransactionAt(version, false)
	defer txn.Discard()
	pages := txn.NewIterator(badger.IteratorOptions{})
	defer pages.Close()
	var p page
	for pages.Rewind(); pages.Valid(); pages.Next() {
		p.encoded, err = pages.Item().ValueCopy(p.encoded)
		if err != nil {
			return err
		}
		// An old page had today's body, followed by a checksum.
		if err := p.decodeBody(p.encoded[:max(0, len(p.encoded)-crc32.Size)]); err != nil {
			return err
		}
		for _, r := range p.rows {
			if !visit(r) {
				return nil
			}
		}
	}
	return nil
}
