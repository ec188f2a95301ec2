package badger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/state"
)

// checkpoint describes which part of the changelog a store contains, and its files at that time.
// On disk, integers are big-endian:
//
//	| magic (8) | kind (1) | offset (8) | leader epoch (4) | number (8) |
//	| as of (8) | topic id (16) | cluster id length (1) | cluster id |
//	| first segment (8) | next segment (8) | peers (4) |
//	| files of the buffer | files of the database | CRC-32C of all before (4) |
//
//	files: | count (4) | file | file | ...
//	file: | name length (1) | name | length in bytes (8) | CRC-32C (4) |
type checkpoint struct {
	kind     state.Kind
	position state.Position
	// number is the number of this checkpoint. The database contains it too.
	number uint64
	buffer savedBuffer
	// peers is the number of large stores that were open in the process. The next open divides the memory by it.
	peers uint32
	// files are those of the database, sorted by name and without duplicates. There are none if the store has no database.
	files []fileMark
}

// fileMark describes a file: crc is the checksum of its first size bytes. Some types of files may
// have grown since.
type fileMark struct {
	name string
	size int64
	crc  uint32
}

// compare returns how the beginning of a file differs from its mark, or nil.
func (want fileMark) compare(got fileMark) error {
	switch {
	case got.size != want.size:
		return fmt.Errorf("%s has %d bytes, at the checkpoint it had %d", want.name, got.size, want.size)
	case got.crc != want.crc:
		return fmt.Errorf("%s: the checksum of its first %d bytes is %08x, at the checkpoint it was %08x",
			want.name, want.size, got.crc, want.crc)
	}
	return nil
}

// checkpointMagic ends with the version of the format. A store with another version is restored from its changelog.
const checkpointMagic = "LEATCKP\x04"

const (
	checkpointName = "checkpoint"
	// smallestCheckpoint is the size without a cluster id and files.
	smallestCheckpoint = len(checkpointMagic) + (1 + 8 + 4 + 8) + (8 + 16 + 1) + (8 + 8 + 4) + (4 + 4 + 4)
	// maxCheckpointSize is far above the size for any real database.
	maxCheckpointSize = 16 << 20
)

var (
	errCheckpoint = errors.New("the checkpoint file is damaged")
	castagnoli    = crc32.MakeTable(crc32.Castagnoli)
)

// encode appends the checkpoint to dst.
func (c *checkpoint) encode(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, checkpointMagic...)
	dst = append(dst, byte(c.kind))
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.position.Offset))
	dst = binary.BigEndian.AppendUint32(dst, uint32(c.position.LeaderEpoch))
	dst = binary.BigEndian.AppendUint64(dst, c.number)
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.position.AsOf))
	dst = append(dst, c.position.Log.Topic[:]...)
	cluster := c.position.Log.Cluster
	if len(cluster) > math.MaxUint8 {
		cluster = "" // such ids are unknown, and the topic id is sufficient
	}
	dst = append(append(dst, byte(len(cluster))), cluster...)
	dst = binary.BigEndian.AppendUint64(dst, c.buffer.first)
	dst = binary.BigEndian.AppendUint64(dst, c.buffer.next)
	dst = binary.BigEndian.AppendUint32(dst, c.peers)
	dst = appendMarks(appendMarks(dst, c.buffer.files), c.files)
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

func appendMarks(dst []byte, files []fileMark) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(files)))
	for _, f := range files {
		dst = append(dst, byte(len(f.name)))
		dst = append(dst, f.name...)
		dst = binary.BigEndian.AppendUint64(dst, uint64(f.size))
		dst = binary.BigEndian.AppendUint32(dst, f.crc)
	}
	return dst
}

// decodeCheckpoint is the inverse of encode. All its errors wrap errCheckpoint.
func decodeCheckpoint(b []byte) (*checkpoint, error) {
	bad := func(format string, arguments ...any) (*checkpoint, error) {
		return nil, fmt.Errorf("%w: %s", errCheckpoint, fmt.Sprintf(format, arguments...))
	}
	if len(b) < smallestCheckpoint {
		return bad("it has %d bytes, less than its header", len(b))
	}
	if magic := string(b[:len(checkpointMagic)]); magic != checkpointMagic {
		return bad("it begins with %q instead of %q", magic, checkpointMagic)
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return bad("its checksum is %08x, it says %08x", got, sum)
	}
	rest := body[len(checkpointMagic):]
	c := &checkpoint{kind: state.Kind(rest[0])}
	c.position.Offset = int64(binary.BigEndian.Uint64(rest[1:]))
	c.position.LeaderEpoch = int32(binary.BigEndian.Uint32(rest[9:]))
	c.number = binary.BigEndian.Uint64(rest[13:])
	rest = rest[21:]
	end := 25 + int(rest[24])
	if len(rest) < end+20 {
		return bad("its cluster id is cut")
	}
	c.position.AsOf = int64(binary.BigEndian.Uint64(rest))
	c.position.Log = state.LogID{Topic: [16]byte(rest[8:24]), Cluster: string(rest[25:end])}
	c.buffer.first, c.buffer.next = binary.BigEndian.Uint64(rest[end:]), binary.BigEndian.Uint64(rest[end+8:])
	c.peers, rest = binary.BigEndian.Uint32(rest[end+16:]), rest[end+20:]
	if c.position.Offset < 0 {
		return bad("its offset is %d", c.position.Offset)
	}
	for _, files := range []*[]fileMark{&c.buffer.files, &c.files} {
		var err error
		if *files, rest, err = decodeMarks(rest); err != nil {
			return bad("%v", err)
		}
	}
	if len(rest) != 0 {
		return bad("%d bytes follow its list of files", len(rest))
	}
	return c, nil
}

// decodeMarks is the inverse of appendMarks.
func decodeMarks(b []byte) (files []fileMark, rest []byte, err error) {
	errCut := errors.New("its list of files is cut")
	if len(b) < 4 {
		return nil, nil, errCut
	}
	count, rest := binary.BigEndian.Uint32(b), b[4:]
	previous := ""
	for range count {
		var f fileMark
		if len(rest) == 0 || len(rest) < 1+int(rest[0])+12 {
			return nil, nil, errCut
		}
		f.name, rest = string(rest[1:1+int(rest[0])]), rest[1+int(rest[0]):]
		size := binary.BigEndian.Uint64(rest)
		f.crc, rest = binary.BigEndian.Uint32(rest[8:]), rest[12:]
		if f.name <= previous || f.name != filepath.Base(f.name) || size > math.MaxInt64 {
			return nil, nil, fmt.Errorf("it lists file %q with %d bytes after %q", f.name, size, previous)
		}
		f.size, previous = int64(size), f.name
		files = append(files, f)
	}
	return files, rest, nil
}

// readCheckpoint reads the checkpoint of the store in dir. Errors: fs.ErrNotExist, and
// errCheckpoint if it is damaged.
func readCheckpoint(dir string) (*checkpoint, error) {
	path := filepath.Join(dir, checkpointName)
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxCheckpointSize {
		return nil, fmt.Errorf("%w: it has %d bytes", errCheckpoint, info.Size())
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return decodeCheckpoint(b)
}

// writeCheckpoint replaces the checkpoint of the store in dir atomically.
func writeCheckpoint(dir string, c *checkpoint) error {
	path := filepath.Join(dir, checkpointName)
	temporary := path + ".new"
	if err := writeSynced(temporary, c.encode(nil)); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return syncDirectory(dir)
}

// removeCheckpoint removes the checkpoint, so that the next open starts with an empty store.
func removeCheckpoint(dir string) error {
	if err := os.Remove(filepath.Join(dir, checkpointName)); err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		return err
	}
	return syncDirectory(dir)
}

func writeSynced(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func syncDirectory(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
