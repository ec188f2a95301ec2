package badger

import (
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/rs/zerolog"
)

// The sizes of memtables are powers of two in this range.
const (
	smallestMemtable = 1 << 20
	largestMemtable  = 8 << 20
)

// memtablesOf returns the maximum size of the memtables of a database: one is written, one waits and
// one is flushed. Each is 30 % larger than its nominal size, to hold the current batch.
func memtablesOf(memtable int64) int64 { return 3 * (memtable + memtable*3/10) }

// memoryOf returns the memory of a busy database with this memtable size.
//
// Most of it are table builders. Badger builds each table in memory, in a buffer of twice the table's
// size. One compaction builds several tables at a time, and up to eight buffers stay in a pool for as
// long as the database is busy. No option limits their number, so databaseOptions limits their size.
// For a moment, two large compactions can have up to 26 builders, which the result leaves out.
func memoryOf(memtable int64) int64 {
	const builders, indexBuilder = 10, 3 << 20
	return memtablesOf(memtable) + builders*memtable + indexBuilder
}

// databaseOptions returns Badger's options for one of many databases: one memtable in the queue, no
// cache, no compression, and the fewest compactors.
func databaseOptions(dir string, memtable int64, log zerolog.Logger) badger.Options {
	o := badger.DefaultOptions(dir)
	o.Logger = badgerLogger{log}
	// The lock of the backend covers all stores. Badger's own can outlive its database, see unlockFile.
	o.BypassLockGuard = locksDirectory
	o.MetricsEnabled = false
	o.DetectConflicts = false
	o.MemTableSize = memtable
	o.NumMemtables = 1
	o.NumGoroutines = 1
	o.NumCompactors = 2
	// By default, tables double in size with each level, and the stream writer's have 64 MiB. So the
	// builders would grow with the store. Here all tables have one size, and a builder is as large as
	// a memtable.
	o.BaseTableSize = memtable / 2
	o.TableSizeMultiplier = 1
	o.BaseLevelSize = 3 * memtable
	// If four tables wait in level 0, Badger may merge them with a builder of 256 MiB. So writes wait
	// for the compactions when there are three.
	o.NumLevelZeroTables = 2
	o.NumLevelZeroTablesStall = 3
	o.Compression = options.None
	o.BlockCacheSize = 0
	o.IndexCacheSize = 0
	// A batch may use 15 % of a memtable. Values above a third of a batch go to the value log.
	o.ValueThreshold = memtable / 20
	o.ValueLogFileSize = 16 << 20
	o.VerifyValueChecksum = true
	return o
}

// badgerLogger logs Badger's messages. Its info messages do not matter to the operators of an app.
type badgerLogger struct{ log zerolog.Logger }

func (l badgerLogger) Errorf(format string, arguments ...any) {
	l.log.Error().Str("from", "badger").Msgf(format, arguments...)
}

func (l badgerLogger) Warningf(format string, arguments ...any) {
	l.log.Warn().Str("from", "badger").Msgf(format, arguments...)
}

func (l badgerLogger) Infof(format string, arguments ...any) {
	l.log.Debug().Str("from", "badger").Msgf(format, arguments...)
}

func (l badgerLogger) Debugf(format string, arguments ...any) {
	l.log.Trace().Str("from", "badger").Msgf(format, arguments...)
}
