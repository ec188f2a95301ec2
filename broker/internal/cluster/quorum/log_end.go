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

// EndFile names the file that records how many entries this replica may have acknowledged. It holds a big-endian
// uint64 followed by its CRC-32C.
//
// Raft relies on voters never forgetting an acknowledged entry. Suppose that A and B have committed an entry, and A
// then loses the tail of its log in a crash. A could vote for C, which never had the entry, and C would remove it
// from B. A log can't reveal that its own tail is missing, so we record its length separately.
//
// The file is synced after entries are written and before they are acknowledged. The count is lowered before entries
// are removed. If the file itself is lost, the log can't be checked, so the node will start only if it is the sole
// voter.
const EndFile = "metadata-log-end"

// logEnd is the open EndFile. It is overwritten in place, because replacing it for each entry would take two syncs
// and require free disk space.
type logEnd struct {
	file    vfs.File
	entries uint64 // the count currently stored in the file
}

// readLogEnd returns the entry count in the EndFile. found is false if the file is missing or damaged.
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

// openLogEnd opens the EndFile, recreating it if it is missing or damaged.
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

// set durably stores the entry count.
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

// lower reduces the stored count to at most entries.
func (e *logEnd) lower(entries uint64) error { return e.set(min(entries, e.entries)) }
