package badger

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/leatlog/leat/internal/durable"
	"github.com/leatlog/leat/state"
)

// checkpoint describes which part of the changelog a store contains, and its files at that time.
// On disk, integers are big-endian:
//
//	| magic (8) | kind (1) | offset (8) | leader epoch (4) | as of (8) | last record (16) | topic id (16) | cluster id |
//	| first segment (8) | next segment (8) | files of the buffer |
//	| number of runs (4) | run | run | ... | CRC-32C of all before (4) |
//
//	run: | number (8) | rows (8) | deletions (8) | first key | last key | files |
//	files: | count (4) | file | file | ...
//	file: | name | length in bytes (8) | CRC-32C (4) |
//	ids, keys and names: | length (4) | bytes |
type checkpoint struct {
	kind     state.Kind
	position state.Position
	buffer   savedBuffer
	runs     []runInfo // the oldest first
}

// fileSum records the checksum of a file's first size bytes. A buffer file may have grown since the checksum was
// taken. For a run's tables, crc is 0, because their parts have their own checksums.
type fileSum struct {
	name string
	size int64
	crc  uint32
}

// checkpointMagic's last byte is the format version. A store with a different version is restored from its changelog.
const checkpointMagic = "LEATCKP\x06"

const (
	checkpointName = "checkpoint"
	// maxCheckpointSize keeps a corrupt, huge checkpoint file from being read into memory. Real checkpoints are far
	// smaller.
	maxCheckpointSize = 64 << 20
)

var (
	errCheckpoint = errors.New("the checkpoint file can't be read")
	// errOtherFormat is for an intact file.
	errOtherFormat = fmt.Errorf("%w: another release of Leat has written it", errCheckpoint)
	castagnoli     = crc32.MakeTable(crc32.Castagnoli)
)

// encode appends the checkpoint to dst.
func (c *checkpoint) encode(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, checkpointMagic...)
	dst = append(dst, byte(c.kind))
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.position.Offset))
	dst = binary.BigEndian.AppendUint32(dst, uint32(c.position.LeaderEpoch))
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.position.AsOf))
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.position.Last.Offset))
	dst = binary.BigEndian.AppendUint64(dst, c.position.Last.Fingerprint)
	dst = append(dst, c.position.Log.Topic[:]...)
	dst = appendSized(dst, []byte(c.position.Log.Cluster))
	dst = binary.BigEndian.AppendUint64(dst, c.buffer.first)
	dst = binary.BigEndian.AppendUint64(dst, c.buffer.next)
	dst = appendSums(dst, c.buffer.files)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(c.runs)))
	for _, r := range c.runs {
		dst = binary.BigEndian.AppendUint64(dst, r.number)
		dst = binary.BigEndian.AppendUint64(dst, uint64(r.rows))
		dst = binary.BigEndian.AppendUint64(dst, uint64(r.deletions))
		dst = appendSums(appendSized(appendSized(dst, r.first), r.last), r.files)
	}
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

func appendSized(dst, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(b))), b...)
}

func appendSums(dst []byte, files []fileSum) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(files)))
	for _, f := range files {
		dst = appendSized(dst, []byte(f.name))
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
	if len(b) < len(checkpointMagic)+crc32.Size {
		return bad("it has %d bytes, less than its header", len(b))
	}
	body := b[:len(b)-4]
	sum := binary.BigEndian.Uint32(b[len(b)-4:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return bad("its checksum is %08x, expected %08x", got, sum)
	}
	if magic := string(b[:len(checkpointMagic)]); magic != checkpointMagic {
		return nil, fmt.Errorf("%w: it begins with %q instead of %q", errOtherFormat, magic, checkpointMagic)
	}
	d := &decoder{rest: body[len(checkpointMagic):]}
	c := &checkpoint{kind: state.Kind(d.number(1))}
	c.position = state.Position{Offset: d.count(), LeaderEpoch: int32(d.number(4)), AsOf: int64(d.number(8))}
	c.position.Last = state.RecordID{Offset: int64(d.number(8)), Fingerprint: d.number(8)}
	copy(c.position.Log.Topic[:], d.bytes(16))
	c.position.Log.Cluster = string(d.sized())
	c.buffer = savedBuffer{first: d.number(8), next: d.number(8), files: d.sums()}
	for n := d.number(4); n > 0 && d.err == nil; n-- {
		r := runInfo{number: d.number(8), rows: d.count(), deletions: d.count(), first: d.sized(), last: d.sized(), files: d.sums()}
		c.runs = append(c.runs, r)
	}
	if d.err != nil {
		return bad("%v", d.err)
	}
	if len(d.rest) != 0 {
		return bad("%d bytes follow its list of runs", len(d.rest))
	}
	return c, nil
}

// decoder reads the fields of a checkpoint. It keeps the first error.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail(format string, arguments ...any) {
	d.rest = nil
	d.err = cmp.Or(d.err, fmt.Errorf(format, arguments...))
}

func (d *decoder) bytes(n uint64) (b []byte) {
	if n > uint64(len(d.rest)) {
		d.fail("it is truncated")
		return nil
	}
	b = d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

// number reads an integer of this size.
func (d *decoder) number(size uint64) (n uint64) {
	for _, b := range d.bytes(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

// count reads an integer of eight bytes that must not be negative.
func (d *decoder) count() int64 {
	n := int64(d.number(8))
	if n < 0 {
		d.fail("it has the offset or size %d", n)
	}
	return n
}

func (d *decoder) sized() []byte { return d.bytes(d.number(4)) }

// sums is the inverse of appendSums.
func (d *decoder) sums() (files []fileSum) {
	previous := ""
	for n := d.number(4); n > 0 && d.err == nil; n-- {
		f := fileSum{name: string(d.sized()), size: d.count(), crc: uint32(d.number(4))}
		if f.name <= previous || f.name != filepath.Base(f.name) {
			d.fail("it lists file %q after %q", f.name, previous)
		}
		files = append(files, f)
		previous = f.name
	}
	return files
}

// readCheckpoint reads the checkpoint in dir. It returns fs.ErrNotExist if there is none, and errCheckpoint if the
// file is damaged.
func readCheckpoint(dir string) (*checkpoint, error) {
	return readCheckpointFile(filepath.Join(dir, checkpointName))
}

func readCheckpointFile(path string) (*checkpoint, error) {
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
	return durable.SyncDir(dir)
}

// removeCheckpoint removes the checkpoint, so that the next open starts with an empty store. It returns fs.ErrNotExist
// if there is none.
func removeCheckpoint(dir string) error {
	if err := os.Remove(filepath.Join(dir, checkpointName)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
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
