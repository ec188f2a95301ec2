package storage

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// These names are Kafka's.
const (
	lockName  = ".lock"
	cleanName = ".kafka_cleanshutdown"
)

// WasOpened reports whether a broker has ever used a data directory.
func WasOpened(disk vfs.FS, root string) bool {
	_, err := disk.Stat(path.Join(root, lockName))
	return err == nil
}

// Lock keeps other processes out of a data directory until the result is closed. It returns vfs.ErrLocked if
// another process uses the directory.
func Lock(disk vfs.FS, root string) (io.Closer, error) { return disk.Lock(path.Join(root, lockName)) }

// cleanFormat is the format of the clean shutdown marker file.
const cleanFormat = `{"version":0,"brokerEpoch":%d}`

// LogID identifies a log of a [Directory].
type LogID struct {
	Topic     string
	Partition int32
	TopicID   [16]byte // zero if unknown
}

// Directory is a data directory, which holds the logs of many partitions. A lock file keeps other processes out, and
// a marker file records whether it was last closed cleanly. A failed fsync fences all of its logs, so that they
// accept no more writes. A Directory is safe for concurrent use.
type Directory struct {
	env    Env
	root   string
	lock   io.Closer
	clean  bool
	epoch  atomic.Int64 // see BrokerEpoch
	fenced atomic.Pointer[fencedError]

	mu      sync.Mutex
	logs    map[string]*Log // open logs, keyed by directory name
	closed  bool
	deletes uint32 // counter used to name deleted logs
	remover remover

	journal journal
	syncAll sync.Mutex // held while many logs are synced together
	// Used only by Commit.
	entries     []entry
	alone, bulk []*Log // synced without the journal

	fenceMu sync.Mutex // separate from mu, because a log may fail while mu is held
	onFence []func(error)
}

// OpenDirectory opens and locks a data directory, creating it if necessary. It returns vfs.ErrLocked if another
// process is using it.
func OpenDirectory(env Env, root string) (*Directory, error) {
	env.fill()
	d := &Directory{env: env, root: root, logs: make(map[string]*Log)}
	d.env.directory = d
	d.epoch.Store(-1)
	d.remover.init(d)
	d.journal.init(d)
	if err := d.open(); err != nil {
		d.remover.close()
		if d.lock != nil {
			d.lock.Close()
		}
		return nil, fmt.Errorf("storage: open data directory %s: %w", root, err)
	}
	return d, nil
}

func (d *Directory) open() error {
	if err := makeDir(d.env.FS, d.root); err != nil {
		return err
	}
	lock, err := Lock(d.env.FS, d.root)
	if err != nil {
		return err
	}
	d.lock = lock
	marker := path.Join(d.root, cleanName)
	switch content, err := vfs.ReadFile(d.env.FS, marker); {
	case err == nil:
		d.clean = true
		var epoch int64
		if _, err := fmt.Sscanf(string(content), cleanFormat, &epoch); err == nil {
			d.epoch.Store(epoch)
		}
		if err := d.env.FS.Remove(marker); err != nil {
			return err
		}
		if err := d.env.FS.SyncDir(d.root); err != nil {
			return err
		}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	default:
		decode := func(files journalFiles) (journalContent, error) { return decodeJournal(files), nil }
		if err := d.restore(decode); err != nil {
			return err
		}
	}
	names, err := d.env.FS.List(d.root)
	if err != nil {
		return err
	}
	if slices.Contains(names, repairingName) {
		if err := d.finishRepair(); err != nil {
			return err
		}
	}
	var deleted []string
	for _, name := range names {
		if n, ok := parseDeleted(name); ok {
			deleted = append(deleted, path.Join(d.root, name))
			d.deletes = max(d.deletes, n)
		}
	}
	d.remover.add(deleted...)
	return nil
}

func (d *Directory) Root() string { return d.root }

// Clean reports whether the last process closed the directory cleanly.
func (d *Directory) Clean() bool { return d.clean }

// BrokerEpoch returns the epoch last passed to [Directory.SetBrokerEpoch], even by a previous process, or -1 if there
// has been a crash since. Unlike Clean, it still reveals the crash if the next process shut down cleanly before it
// could register.
func (d *Directory) BrokerEpoch() int64 { return d.epoch.Load() }

// SetBrokerEpoch notes that the broker has registered, and has told the controller of any earlier crash.
func (d *Directory) SetBrokerEpoch(epoch int64) { d.epoch.Store(epoch) }

// Damaged returns why the directory accepts no writes, or nil.
func (d *Directory) Damaged() error {
	if f := d.fenced.Load(); f != nil {
		return f
	}
	return nil
}

// OnFence registers a function that is called once when the directory is fenced. It must not block.
func (d *Directory) OnFence(f func(cause error)) {
	d.fenceMu.Lock()
	d.onFence = append(d.onFence, f)
	d.fenceMu.Unlock()
}

// fence blocks all writes to the directory until the process restarts.
func (d *Directory) fence(cause error) error {
	if !d.fenced.CompareAndSwap(nil, &fencedError{dir: d.root, cause: cause}) {
		return d.fenced.Load()
	}
	d.env.Logger.Error().Err(cause).Str("directory", d.root).
		Msg("disk failed: the data directory accepts no more writes. Check the disk and restart the broker")
	d.fenceMu.Lock()
	told := slices.Clone(d.onFence)
	d.fenceMu.Unlock()
	for _, f := range told {
		f(cause)
	}
	return d.fenced.Load()
}

// Space returns the disk's free space and total size, in bytes.
func (d *Directory) Space() (free, total uint64, err error) { return d.env.FS.Space(d.root) }

// List returns the logs on disk, sorted by topic and partition.
func (d *Directory) List() ([]LogID, error) {
	names, err := d.env.FS.List(d.root)
	if err != nil {
		return nil, fmt.Errorf("storage: list %s: %w", d.root, err)
	}
	var list []LogID
	for _, name := range names {
		topic, partition, ok := parseLogDir(name)
		if !ok {
			continue
		}
		id, err := d.readTopicID(name)
		if err != nil {
			d.env.Logger.Warn().Err(err).Msg("cannot read a log's topic ID. It will be rewritten if the log is empty")
		}
		list = append(list, LogID{Topic: topic, Partition: partition, TopicID: id})
	}
	slices.SortFunc(list, func(a, b LogID) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return list, nil
}

func logDirName(topic string, partition int32) string { return fmt.Sprintf("%s-%d", topic, partition) }

// Log opens a partition's log, creating it if necessary. While the log is open, further calls return the same Log. If
// the log on disk belongs to a deleted topic with the same name, Log returns [ErrStaleLog], and the caller should
// remove it with [Directory.Delete].
func (d *Directory) Log(id LogID, cfg Config) (*Log, error) {
	name := logDirName(id.Topic, id.Partition)
	if id.Topic == "" || id.Topic == "." || id.Topic == ".." || strings.ContainsAny(id.Topic, "/\\\x00") || id.Partition < 0 {
		return nil, fmt.Errorf("storage: invalid log name %q", name)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, fmt.Errorf("%w: %s", ErrClosed, d.root)
	}
	if l, ok := d.logs[name]; ok {
		return l, nil
	}
	dir := path.Join(d.root, name)
	var illegible error // why the topic ID can't be read
	if _, err := d.env.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		if err := d.Damaged(); err != nil {
			return nil, err
		}
		if err := d.create(dir, id.TopicID); err != nil {
			return nil, fmt.Errorf("storage: create %s: %w", dir, err)
		}
	} else if err != nil {
		return nil, fmt.Errorf("storage: open %s: %w", dir, err)
	} else if found, err := d.readTopicID(name); err != nil && !errors.Is(err, errTopicID) {
		return nil, err
	} else if err != nil && d.wasSynced(dir) {
		illegible = err
	} else if err != nil || found == [16]byte{} {
		// The topic ID is missing, so write it now. Either the log was created as a standalone log, or the node crashed
		// before its first batch was synced. Sync the file, because a log that already has records never will.
		if err := vfs.ReplaceFile(d.env.FS, dir, partitionMetadata, encodeTopicID(id.TopicID)); err != nil {
			return nil, fmt.Errorf("storage: write %s of %s: %w", partitionMetadata, dir, err)
		}
	} else if found != id.TopicID {
		return nil, fmt.Errorf("%w: %s has topic id %s, wanted %s", ErrStaleLog, dir, formatTopicID(found), formatTopicID(id.TopicID))
	}
	l, err := open(&d.env, dir, cfg)
	if err != nil {
		return nil, err
	}
	l.topicID = id.TopicID
	l.generation = d.journal.generations.Add(1)
	if illegible != nil {
		l.owner = &id.TopicID
		_ = l.fence(&DamageError{File: path.Join(dir, partitionMetadata), Offset: l.StartOffset(), Err: illegible}) // callers learn of the error from l.Damaged
	}
	if l.damage.Load() != nil {
		l.doubtful.Store(true)
	}
	d.logs[name] = l
	return l, nil
}

// ErrStaleLog means that a log belongs to a deleted topic with the same name.
var ErrStaleLog = errors.New("storage: log of a deleted topic of the same name")

// wasSynced reports whether a log may have been synced. If not, none of its records was
// acknowledged, and a crash may have left incomplete files.
func (d *Directory) wasSynced(dir string) bool {
	names, err := d.env.FS.List(dir)
	bases := offsetsIn(names, logSuffix)
	if err != nil || slices.Contains(names, recoveryPointName) || len(bases) > 1 {
		return true
	}
	if len(bases) == 0 {
		return false
	}
	f, err := d.env.FS.Open(path.Join(dir, segmentName(bases[0], logSuffix)))
	if err != nil {
		return true
	}
	defer f.Close()
	point, hasSyncPoint, err := (&segment{base: bases[0]}).readSyncPoint(f)
	return err != nil || (hasSyncPoint && point.offset > bases[0])
}

func (d *Directory) create(dir string, id [16]byte) error {
	if err := d.journal.forget(dir); errors.Is(err, vfs.ErrNoSpace) {
		return err
	} else if err != nil {
		return d.fence(err)
	}
	if err := d.env.FS.MkdirAll(dir); err != nil {
		return err
	}
	return d.writeTopicID(dir, id)
}

// abandon closes a log without a sync, because it will be deleted.
func (l *Log) abandon() {
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.fs.delete()
	if d := l.env.directory; d != nil {
		d.journal.leave(l)
	}
	l.closeFiles()
}

// Close closes all logs and unlocks the directory. If every log could be synced, it writes the clean shutdown marker.
// Deleted logs that haven't been removed yet are left for the next OpenDirectory.
func (d *Directory) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	d.remover.close()
	failed := []error{d.closeTogether()}
	for _, name := range slices.Sorted(maps.Keys(d.logs)) {
		failed = append(failed, d.logs[name].Close())
	}
	d.journal.close()
	if errors.Join(failed...) == nil && d.Damaged() == nil {
		if err := d.removeJournal(); err != nil {
			failed = append(failed, fmt.Errorf("storage: remove the journal of %s: %w", d.root, err))
		} else if err := vfs.ReplaceFile(d.env.FS, d.root, cleanName, fmt.Appendf(nil, cleanFormat, d.BrokerEpoch())); err != nil {
			failed = append(failed, fmt.Errorf("storage: mark %s as cleanly closed: %w", d.root, err))
		}
	}
	if err := d.lock.Close(); err != nil {
		failed = append(failed, fmt.Errorf("storage: unlock %s: %w", d.root, err))
	}
	return errors.Join(failed...)
}

// closeTogether closes many logs with a few syncs of the whole file system instead of several syncs
// for each log.
func (d *Directory) closeTogether() error {
	var logs []*Log
	for _, name := range slices.Sorted(maps.Keys(d.logs)) {
		if l := d.logs[name]; l.Damaged() == nil && l.needsCheckpoint() {
			logs = append(logs, l)
		}
	}
	if !together(len(logs)) || d.Damaged() != nil {
		return nil
	}
	// Each step must be durable before the next one starts.
	for _, step := range []func(*Log) error{(*Log).closeDerived, (*Log).closePoint, (*Log).closeTail} {
		for _, l := range logs {
			if err := step(l); err != nil {
				return err
			}
		}
		if err := d.env.FS.SyncAll(d.root); err != nil {
			return d.fence(fmt.Errorf("storage: sync %s: %w", d.root, err))
		}
	}
	return nil
}

// writeTopicID writes the partition.metadata file:
//
//	version: 0
//	topic_id: <base64url without padding>
//	crc: <CRC-32C of the preceding lines, in hex>
//
// Kafka neither writes nor reads the last line. Without it, a flipped bit in the ID would make the log appear to
// belong to a deleted topic, and the log would be removed. The file is synced along with the log's first batch, so an
// earlier crash may leave it unreadable.
func (d *Directory) writeTopicID(dir string, id [16]byte) error {
	if id == [16]byte{} {
		return nil
	}
	return vfs.WriteFile(d.env.FS, path.Join(dir, partitionMetadata), encodeTopicID(id), false)
}

func formatTopicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

func encodeTopicID(id [16]byte) []byte {
	b := fmt.Appendf(nil, "version: %d\ntopic_id: %s\n", metadataFileVersion, formatTopicID(id))
	return fmt.Appendf(b, "crc: %08x\n", crc32.Checksum(b, castagnoli))
}

var errTopicID = errors.New("storage: partition.metadata is malformed")

func decodeTopicID(data []byte) (id [16]byte, err error) {
	version := ""
	found := ""
	before := 0
	for line := range strings.Lines(string(data)) {
		name, value, ok := strings.Cut(strings.TrimSpace(line), ": ")
		switch {
		case ok && name == "crc" && found != "":
			if sum := fmt.Sprintf("%08x", crc32.Checksum(data[:before], castagnoli)); value != sum {
				return id, fmt.Errorf("%w: checksum %.20q, computed %s", errTopicID, value, sum)
			}
		case ok && name == "version" && version == "":
			version = value
		case ok && name == "topic_id" && found == "":
			found = value
		default:
			return id, fmt.Errorf("%w: line %.60q", errTopicID, line)
		}
		before += len(line)
	}
	raw, err := base64.RawURLEncoding.DecodeString(found)
	if version != "0" || err != nil || len(raw) != len(id) {
		return id, fmt.Errorf("%w: version %.20q, topic id %.60q", errTopicID, version, found)
	}
	copy(id[:], raw)
	return id, nil
}

// readTopicID reads a log's topic ID from disk. It returns zero if the file is missing.
func (d *Directory) readTopicID(name string) (id [16]byte, err error) {
	return readTopicID(d.env.FS, path.Join(d.root, name))
}

func readTopicID(disk vfs.FS, dir string) (id [16]byte, err error) {
	data, err := vfs.ReadSmallFile(disk, path.Join(dir, partitionMetadata), maxPartitionMetadata)
	if errors.Is(err, fs.ErrNotExist) {
		return id, nil
	}
	switch {
	case err == nil:
		id, err = decodeTopicID(data)
	case errors.Is(err, vfs.ErrTooLarge):
		err = fmt.Errorf("%w: %w", errTopicID, err)
	}
	if err != nil {
		return id, fmt.Errorf("storage: read %s of %s: %w", partitionMetadata, dir, err)
	}
	return id, nil
}
