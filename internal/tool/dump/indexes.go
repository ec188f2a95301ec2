package dump

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// entries prints a file of fixed-size entries. It stops at the first all-zero entry, where an active index's
// preallocated space begins.
func entries(p *printer, file io.ReaderAt, size int64, width int, base int64, decode func([]byte, int64) []field) error {
	entry := make([]byte, width)
	for i := int64(0); p.err == nil && (i+1)*int64(width) <= size; i++ {
		if _, err := file.ReadAt(entry, i*int64(width)); err != nil {
			return fmt.Errorf("read entry %d: %w", i, err)
		}
		if allZero(entry) {
			return nil
		}
		p.print(0, "entry", decode(entry, base)...)
	}
	if rest := size % int64(width); rest != 0 {
		return fmt.Errorf("%w: incomplete entry of %d bytes at the end", ErrDamaged, rest)
	}
	return nil
}

func offsetEntry(b []byte, base int64) []field {
	return []field{{"offset", base + int64(binary.BigEndian.Uint32(b))}, {"position", int64(binary.BigEndian.Uint32(b[4:]))}}
}

func timeEntry(b []byte, base int64) []field {
	return []field{{"timestamp", timestamp(binary.BigEndian.Uint64(b))}, {"offset", base + int64(binary.BigEndian.Uint32(b[8:]))}}
}

// abortedEntries prints a transaction index. Leat appends a checksum to these files, but Kafka doesn't.
func abortedEntries(p *printer, file io.ReaderAt, size int64) error {
	const width = 34
	if size%width != crc32.Size {
		return entries(p, file, size, width, 0, abortedEntry)
	}
	size -= crc32.Size
	if err := entries(p, file, size, width, 0, abortedEntry); err != nil {
		return err
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	stored := make([]byte, crc32.Size)
	if _, err := io.Copy(sum, io.NewSectionReader(file, 0, size)); err != nil {
		return err
	}
	if _, err := file.ReadAt(stored, size); err != nil {
		return err
	}
	if binary.BigEndian.Uint32(stored) != sum.Sum32() {
		return fmt.Errorf("%w: its checksum does not match", ErrDamaged)
	}
	return nil
}

func abortedEntry(b []byte, _ int64) []field {
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[i:])) }
	return []field{{"producer id", at(2)}, {"first offset", at(10)}, {"last offset", at(18)}, {"last stable offset", at(26)}}
}

// producers prints a producer snapshot.
func producers(p *printer, file io.ReaderAt, size int64) error {
	const (
		header    = 10
		width     = 46
		seenWidth = 16
		limit     = 1 << 30
	)
	if size < header || size > limit {
		return fmt.Errorf("%w: invalid size %d of a producer snapshot", ErrDamaged, size)
	}
	b := make([]byte, size)
	if _, err := file.ReadAt(b, 0); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	if v := binary.BigEndian.Uint16(b); v != 1 {
		return fmt.Errorf("%w: unknown version %d of a producer snapshot", ErrDamaged, v)
	}
	if sum, stored := crc32.Checksum(b[6:], crc32.MakeTable(crc32.Castagnoli)), binary.BigEndian.Uint32(b[2:]); sum != stored {
		return fmt.Errorf("%w: checksum is %#08x instead of %#08x", ErrDamaged, stored, sum)
	}
	count := int64(binary.BigEndian.Uint32(b[6:]))
	b = b[header:]
	// Accept two sizes: after the entries, Leat appends the time when it last saw each producer, but Kafka doesn't.
	if count*width != int64(len(b)) && count*(width+seenWidth) != int64(len(b)) {
		return fmt.Errorf("%w: %d producers in %d bytes", ErrDamaged, count, len(b))
	}
	for b = b[:count*width]; len(b) > 0; b = b[width:] {
		at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[i:])) }
		p.print(0, "producer",
			field{"producer id", at(0)}, field{"producer epoch", int16(binary.BigEndian.Uint16(b[8:]))},
			field{"last sequence", int32(binary.BigEndian.Uint32(b[10:]))}, field{"last offset", at(14)},
			field{"offset delta", int32(binary.BigEndian.Uint32(b[22:]))}, field{"timestamp", timestamp(at(26))},
			field{"coordinator epoch", int32(binary.BigEndian.Uint32(b[34:]))}, field{"transaction start", at(38)})
	}
	return nil
}
