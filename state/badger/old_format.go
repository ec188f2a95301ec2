package badger

import (
	"bytes"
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

func (m *runInfo) isDatabase() bool {
	return slices.ContainsFunc(m.files, func(f fileSum) bool { return f.name == badger.ManifestFilename })
}

// convertDatabases rewrites the checkpoint after each run. So it needs little disk space, and continues after a crash.
func (e *engine) convertDatabases(ctx context.Context, c *checkpoint) error {
	for i, old := range c.runs {
		if !old.isDatabase() {
			continue
		}
		e.log.Info().Int64("bytes", old.size()).Msgf("converting part %d of %d of a store from Leat 0.1", i+1, len(c.runs))
		dir := runDir(e.dir, old.number)
		converted, err := e.writeRun(ctx, e.newRunNumber(), 0, func(visit func(row) bool) error { return eachInDatabase(dir, old, visit) })
		if err != nil {
			return err
		}
		if converted.rows != old.rows || !bytes.Equal(converted.last, old.last) {
			return fmt.Errorf("badger has read %d of the %d rows in %s", converted.rows, old.rows, dir)
		}
		converted.first = old.first // the rows before it have expired
		c.runs[i] = converted
		if err := writeCheckpoint(e.dir, c); err != nil {
			return err
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	return nil
}

// eachInDatabase verifies a database's files, and calls visit for each row until it returns false.
func eachInDatabase(dir string, m runInfo, visit func(row) bool) (err error) {
	for _, f := range m.files {
		if _, err := readVerified(dir, f); err != nil {
			return err
		}
	}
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
