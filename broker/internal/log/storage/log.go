package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Env is shared by the logs of a directory. FS and Now are required.
type Env struct {
	FS     vfs.FS
	Now    func() time.Time
	Logger zerolog.Logger
	// KeepFree is the disk space, in bytes, that appends leave free for other files, such as the
	// metadata log. Appends fail with vfs.ErrNoSpace when less is free (see space.go). Default 0.
	KeepFree int64
	// Files limits the number of open files. Default: a new cache.
	Files *FileCache
	// JournalBytes is the size of the first file of the journal. Default: 1 MiB.
	JournalBytes int64
	// JournalLogs is the number of logs from which a file of the journal counts as full. Their active segments stay
	// open until they are synced, so the two files can need twice as many descriptors. If more logs are written
	// all the time, they are also synced all the time, and the journal saves little. Default: [DefaultJournalLogs].
	JournalLogs int
	// BulkBytes is the size of new records above which a round of group commit syncs their log instead of copying
	// them to the journal. Default: 64 KiB, which is also the maximum.
	BulkBytes int64
	// Synced, if set, gets the duration of each round of group commit and the number of logs that
	// it synced. One goroutine calls it. It must not block.
	Synced func(took time.Duration, logs int)
	// Go starts a goroutine, and Sleep returns after d or when stop is closed. They run syncs and the
	// removal of deleted logs, and slow down compaction. Default: those of the Go runtime.
	Go    func(f func())
	Sleep func(d time.Duration, stop <-chan struct{})

	directory *Directory // nil for a log without a directory
}

// Log is one partition on disk. Only one goroutine at a time may append. All methods are safe for
// concurrent use.
//
// Lock order: syncMu, mu, readMu. During an fsync only syncMu is held, except when a new segment
// begins or the log is truncated.
type Log struct {
	env       *Env // shared by the logs of a directory
	fs        logFS
	dir       string
	topic     string
	partition int32
	topicID   [16]byte // zero for a log without a directory

	start    atomic.Int64
	end      atomic.Int64
	synced   atomic.Int64
	fenced   atomic.Pointer[fencedError]
	damage   atomic.Pointer[DamageError]
	lost     atomic.Pointer[DamageError] // see LostSegment
	unlisted atomic.Bool                 // see Unlisted
	unread   atomic.Pointer[error]       // see Unreadable
	doubtful atomic.Bool                 // see Doubtful
	gaps     atomic.Bool                 // offsets may be missing, whatever the configuration says

	removedBelow, removals atomic.Int64 // see Removals
	searchFailedBefore     atomic.Int64 // the end of the last batch that searchFailed has logged

	syncMu sync.Mutex // one sync or truncation at a time

	cfg atomic.Pointer[Config] // never modified after it was stored

	// Used only by the committer of the directory.
	inRound  bool
	roundErr error

	generation uint32 // changes when the log loses records, see journal.leave; guarded by mu of the journal

	// unstable is false if no transaction can hold back the last stable offset. Then reads take no
	// lock.
	unstable atomic.Bool

	mu            sync.Mutex // held by appends
	producers     producers
	epochs        epochs
	snapshotAt    int64    // offset of the newest snapshot, or -1
	recoveryPoint int64    // as in the file: data and indexes below are durable; -1 without one
	cleanedTo     int64    // as in the file: the log is compacted below; -1 without one
	passedTo      int64    // where the last pass ended; beyond cleanedTo if it has passed an unreadable batch
	expiring      expiring // what that pass has kept only for a time
	settled       int64    // the files of the log are durable below; above, synced counts the journal
	hiddenEnd     int64    // end of a log that opened damaged, see Reached
	closed        bool
	truncations   uint32 // tells a Backup and the cleaner that bytes of the segments have changed
	// unnamed reports that the names of a new log are not durable yet. Until its first sync, a
	// crash may remove the log. So creating one needs no sync.
	unnamed bool
	updates []producer // reused by appends
	// owner is the id of the topic if partition.metadata cannot be read, and nil otherwise. A reset
	// writes the file again.
	owner *[16]byte

	// readMu is locked for writing while segments are added, truncated or removed.
	readMu   sync.RWMutex
	segments []*segment // by base offset; there is at least one, and the last is active
	hints    hints
}

// Open opens the log in a directory, or creates one. It runs the recovery if the log was not closed
// cleanly. The last element of dir must be <topic>-<partition>.
//
// A log with damaged data opens fenced: [Log.Damaged] returns the damage, records before it can be
// read, writes fail with [ErrFenced], and [Log.ResetTo] empties the log for a new copy.
func Open(env Env, dir string, cfg Config) (*Log, error) {
	env.fill()
	if env.Files == nil {
		env.Files = NewFileCache(DefaultOpenFiles)
	}
	return open(&env, dir, cfg)
}

func open(env *Env, dir string, cfg Config) (*Log, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	topic, partition, ok := parseLogDir(path.Base(dir))
	if !ok {
		return nil, fmt.Errorf("storage: open %s: the directory must be named <topic>-<partition>", dir)
	}
	l := &Log{env: env, fs: logFS{FS: env.FS}, dir: dir, topic: topic, partition: partition, snapshotAt: -1, recoveryPoint: -1}
	l.cfg.Store(&cfg)
	err := l.load()
	if err == nil {
		err = l.loadRemoved()
	}
	if err != nil {
		for _, s := range l.segments {
			s.drop()
		}
		return nil, fmt.Errorf("storage: open %s: %w", dir, err)
	}
	l.unstable.Store(true) // the first read finds out
	return l, nil
}

// parseLogDir splits <topic>-<partition>.
func parseLogDir(name string) (topic string, partition int32, ok bool) {
	i := strings.LastIndexByte(name, '-')
	if i <= 0 {
		return "", 0, false
	}
	n, err := strconv.ParseInt(name[i+1:], 10, 32)
	if err != nil || n < 0 || strconv.FormatInt(n, 10) != name[i+1:] {
		return "", 0, false
	}
	return name[:i], int32(n), true
}

func (l *Log) path(name string) string { return path.Join(l.dir, name) }

// logger returns a logger with the name of the log. It is not stored, because it would be a third
// of the memory of an idle log.
func (l *Log) logger() *zerolog.Logger {
	logger := l.env.Logger.With().Str("log", path.Base(l.dir)).Logger()
	return &logger
}

// Topic, Partition and Dir identify the log.
func (l *Log) Topic() string    { return l.topic }
func (l *Log) Partition() int32 { return l.partition }
func (l *Log) Dir() string      { return l.dir }

// StartOffset returns the first offset that can be read.
func (l *Log) StartOffset() int64 { return l.start.Load() }

// EndOffset returns the offset of the next record.
func (l *Log) EndOffset() int64 { return l.end.Load() }

// SyncedOffset returns the offset below which everything is durable, in the files of the log or in the
// journal of its directory.
func (l *Log) SyncedOffset() int64 { return l.synced.Load() }

// Damaged returns why the log accepts no writes: a [DamageError], or the failure of the disk. It
// returns nil if the log is writable.
func (l *Log) Damaged() error {
	if d := l.damage.Load(); d != nil {
		return d
	}
	return l.writable()
}

// writable returns the error of writes to a fenced log or directory, or nil.
func (l *Log) writable() error {
	if f := l.fenced.Load(); f != nil {
		return f
	}
	if d := l.env.directory; d != nil {
		if err := d.Damaged(); err != nil {
			return err
		}
	}
	return nil
}

// fence ends all writes to the log until it is reset or the process restarts. If the disk failed,
// it fences the whole directory. Other causes concern only this log.
func (l *Log) fence(cause error) error {
	if l.fs.isDeleted() {
		return fmt.Errorf("%w: %s was deleted", ErrClosed, l.dir)
	}
	f := &fencedError{dir: l.dir, cause: cause}
	if !l.fenced.CompareAndSwap(nil, f) {
		return l.fenced.Load()
	}
	if damage := new(DamageError); errors.As(cause, &damage) {
		l.damage.Store(damage)
		l.logger().Error().Err(cause).Msg("log damaged: it accepts no more writes. If no other replica has its records, stop the broker and run `leat log repair`")
		return f
	}
	if concernsOneFile(cause) {
		l.logger().Error().Err(cause).Msg("cannot use a file of the log: it accepts no more writes. Correct the cause and restart the broker")
		return f
	}
	l.logger().Error().Err(cause).Msg("disk failed: the log accepts no more writes. Check the disk and restart the broker")
	if d := l.env.directory; d != nil {
		d.fence(cause)
	}
	return f
}

// concernsOneFile reports whether an error says nothing about the disk: a file is missing, is in the
// way, has the wrong owner, or cannot be opened because too many are open.
func concernsOneFile(err error) bool {
	return slices.ContainsFunc([]error{fs.ErrNotExist, fs.ErrExist, fs.ErrPermission, syscall.EISDIR, syscall.ENOTDIR, syscall.EMFILE, syscall.ENFILE},
		func(target error) bool { return errors.Is(err, target) })
}

// damaged fences the log because durable data has changed.
func (l *Log) damaged(s *segment, position, offset int64, err error) error {
	return l.fence(&DamageError{File: s.file.name(), Position: position, Offset: offset, Err: err})
}

// SetConfig replaces the configuration. The next append or retention uses it.
func (l *Log) SetConfig(cfg Config) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	l.cfg.Store(&cfg)
	return nil
}

func (l *Log) Config() Config { return *l.cfg.Load() }

func (l *Log) config() *Config { return l.cfg.Load() }

// Size returns the size of all batches in bytes.
func (l *Log) Size() int64 {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	size := int64(0)
	for _, s := range l.segments {
		size += s.size.Load()
	}
	return size
}

func (l *Log) Segments() int {
	l.readMu.RLock()
	defer l.readMu.RUnlock()
	return len(l.segments)
}

// active returns the segment that gets new batches. The caller holds mu or readMu.
func (l *Log) active() *segment { return l.segments[len(l.segments)-1] }

// LatestEpoch returns the newest leader epoch, or -1.
func (l *Log) LatestEpoch() int32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epochs.latest()
}

// AssignEpoch notes that epoch begins at the end of the log. A new leader calls it at once, so that
// EndOffsetForEpoch knows epochs without records.
func (l *Log) AssignEpoch(epoch int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epochs.assign(epoch, l.end.Load())
}

// EndOffsetForEpoch returns the largest epoch that is not larger than epoch, and its end: the start
// of the next epoch or the end of the log (KIP-101, KIP-279). It returns -1, -1 if the epoch is
// unknown.
func (l *Log) EndOffsetForEpoch(epoch int32) (found int32, end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epochs.end(epoch, l.end.Load())
}

// EpochAt returns the leader epoch of an offset, or -1.
func (l *Log) EpochAt(offset int64) int32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epochs.at(offset)
}

// Producer is the state of an idempotent producer, as DescribeProducers returns it.
type Producer struct {
	ID               int64
	Epoch            int16
	LastSequence     int32 // -1 if unknown
	LastTimestamp    int64 // ms
	CoordinatorEpoch int32 // -1 if unknown
	TxnStartOffset   int64 // -1 without an open transaction
}

// Producers returns the known producers, sorted by id.
func (l *Log) Producers() []Producer {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := make([]Producer, 0, len(l.producers.byID))
	for _, p := range l.producers.sorted() {
		list = append(list, Producer{ID: p.id, Epoch: p.epoch, LastSequence: p.lastSequence(), LastTimestamp: p.timestamp,
			CoordinatorEpoch: p.coordinatorEpoch, TxnStartOffset: p.txnStart})
	}
	return list
}

// FirstUnstableOffset returns the first offset of the oldest transaction that is open or ends at or
// above the high watermark. ok is false if there is none. The last stable offset is this offset or,
// without one, the high watermark. If the first records of the transaction were deleted, it is the
// start of the log, because consumers cannot fetch before that.
func (l *Log) FirstUnstableOffset(highWatermark int64) (offset int64, ok bool) {
	if !l.unstable.Load() {
		return 0, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if offset, ok = l.producers.firstUnstable(highWatermark); !ok {
		l.unstable.Store(false)
		return 0, false
	}
	return max(offset, l.start.Load()), true
}

// TransactionState is the part of a producer's state that decides whether a leader accepts a
// transactional batch.
type TransactionState struct {
	// Known reports whether the log remembers the producer, in any epoch. Only then does it check where a sequence begins.
	Known bool
	// Open reports whether the producer has an open transaction in this partition, in the given
	// epoch.
	Open bool
	// Ended counts the transactions that ended here since the log was opened. If it changes between
	// the verification of a transaction and the append of its batch, the transaction may have ended
	// (KIP-890).
	Ended uint32
}

func (l *Log) TransactionState(producerID int64, epoch int16) TransactionState {
	l.mu.Lock()
	defer l.mu.Unlock()
	p, ok := l.producers.byID[producerID]
	if !ok {
		return TransactionState{}
	}
	return TransactionState{Known: true, Open: p.txnStart >= 0 && p.epoch == epoch, Ended: p.ended}
}
