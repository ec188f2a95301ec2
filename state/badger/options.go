package badger

import (
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
	"github.com/rs/zerolog"
)

// databaseOptions returns the Badger options for a run. Runs are written only by the stream writer, so they need no
// compactors, and the memtable stays empty. Compression and Badger's caches are disabled in favor of the OS page
// cache.
func databaseOptions(dir string, log zerolog.Logger) badger.Options {
	o := badger.DefaultOptions(dir)
	o.Logger = badgerLogger{log}
	// The backend's lock already covers all stores. Badger's own lock can linger after its database is closed; see
	// unlockFile.
	o.BypassLockGuard = locksDirectory
	o.MetricsEnabled = false
	o.DetectConflicts = false
	o.NumCompactors = 0
	o.MaxLevels = 2
	o.Compression = options.None
	o.BlockCacheSize = 0
	o.IndexCacheSize = 0
	o.BloomFalsePositive = 0 // disable Badger's filters, which would index page keys instead of row keys
	// Pages larger than ValueThreshold go to Badger's value log. The memtable is never used, but Badger requires it to be
	// about seven times that threshold.
	o.ValueThreshold = 64 << 10
	o.MemTableSize = 8 * o.ValueThreshold
	o.ValueLogFileSize = 16 << 20
	return o
}

// badgerLogger adapts zerolog for Badger. It demotes Badger's info messages to debug level, because users don't need
// them.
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
