package badger

import (
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/rs/zerolog"
)

// databaseOptions returns Badger's options for a run. Only the stream writer writes to it, so it has no compactors, and its
// memtable stays empty. Blocks and indexes are neither compressed nor cached: they are mapped, and the page cache has them.
func databaseOptions(dir string, log zerolog.Logger) badger.Options {
	o := badger.DefaultOptions(dir)
	o.Logger = badgerLogger{log}
	// The lock of the backend covers all stores. Badger's own can outlive its database, see unlockFile.
	o.BypassLockGuard = locksDirectory
	o.MetricsEnabled = false
	o.DetectConflicts = false
	o.NumCompactors = 0
	o.MaxLevels = 2
	o.Compression = options.None
	o.BlockCacheSize = 0
	o.IndexCacheSize = 0
	o.BloomFalsePositive = 0 // its filters would have the keys of pages, and not those of rows
	// Larger pages go to a value log. Badger requires a memtable of seven times this size.
	o.ValueThreshold = 64 << 10
	o.MemTableSize = 8 * o.ValueThreshold
	o.ValueLogFileSize = 16 << 20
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
