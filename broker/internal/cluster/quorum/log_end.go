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
// that acknowledge them, and lowered before entries are removed. If it is lost itself, the log is still complete.
const EndFile = "metadata-log-end"

// logEnd is the open EndFile. It is overwritten in place, because a new file for each entry would need two syncs
// and free space.
type logEnd struct {
	file    vfs.File
	entries uint64 // as in the file
}

// openLogEnd opens the file. It replaces one that is missing or damaged.
func openLogEnd(disk vfs.FS, dir string) (*logEnd, error) {
	e, name := &logEnd{}, path.Join(dir, EndFile)
	data, err := vfs.ReadFile(disk, name)
	switch {
	case len(data) == 12 && string(data) == string(encodeLogEnd(binary.BigEndian.Uint64(data))):
		e.entries = binary.BigEndian.Uint64(data)
	case err == nil || errors.Is(err, fs.ErrNotExist):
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
