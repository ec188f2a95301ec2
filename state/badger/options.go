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

// memoryOf returns the maximum memory of a store with this memtable size: one memtable is written,
// one waits and one is flushed. Each is 30 % larger, to hold the current batch.
func memoryOf(memtable int64) int64 { return 3 * (memtable + memtable*3/10) }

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
