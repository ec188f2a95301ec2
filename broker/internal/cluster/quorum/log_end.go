package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// EndFile has the number of entries that this replica may have acknowledged: 8 bytes, big-endian, and their CRC-32C.
//
// Raft relies on a voter to remember these. Suppose that A and B have committed an entry, and A loses the end of its
// log in a crash. A would then vote for C, which never had the entry, and C would remove it from B. The log cannot
// show that its own end is missing, so a second file does. It is synced after the entries and before the messages
// that acknowledge them, and lowered before entries are removed. If it is lost itself, the end of the log may be too, so a
// node starts without it only if there is no other voter.
const EndFile = "metadata-log-end"

// logEnd is the open EndFile. It is overwritten in place, because a new file for each entry would need two syncs
// and free space.
type logEnd struct {
	file    vfs.File
	entries uint64 // as in the file
}

// readLogEnd returns the number in the file. found is false if that is missing or damaged.
func readLogEnd(disk vfs.FS, dir string) (entries uint64, found bool, err error) {
	data, err := vfs.ReadFile(disk, path.Join(dir, EndFile))
	if len(data) == 12 && string(data) == string(encodeLogEnd(binary.BigEndian.Uint64(data))) {
		return binary.BigEndian.Uint64(data), true, nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return 0, false, err
}

// openLogEnd opens the file. It replaces one that is missing or damaged.
func openLogEnd(disk vfs.FS, dir string) (*logEnd, error) {
	e := &logEnd{}
	name := path.Join(dir, EndFile)
	entries, found, err := readLogEnd(disk, dir)
	e.entries = entries
	if err == nil && !found {
		err = vfs.ReplaceFile(disk, dir, EndFile, encodeLogEnd(0))
	}
	if err == nil {
		e.file, err = disk.OpenReadWrite(name)
	}
	if err != nil {
		return nil, fmt.Errorf("quorum: open %s: %w", name, err)
	}
	return e, nil
}

func encodeLogEnd(entries uint64) []byte {
	data := binary.BigEndian.AppendUint64(nil, entries)
	return binary.BigEndian.AppendUint32(data, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
}

// set stores a number durably.
func (e *logEnd) set(entries uint64) error {
	if entries == e.entries {
		return nil
	}
	_, err := e.file.WriteAt(encodeLogEnd(entries), 0)
	if err == nil {
		err = e.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("quorum: write %s: %w", EndFile, err)
	}
	e.entries = entries
	return nil
}

// lower stores a number if it is lower than the stored one.
func (e *logEnd) lower(entries uint64) error { return e.set(min(entries, e.entries)) }
