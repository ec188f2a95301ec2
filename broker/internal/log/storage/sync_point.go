package storage

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
)

// syncPoint records how much of the active segment is durable, so that recovery can tell a torn write from damage. It
// occupies the last bytes of the preallocated file, until the segment is trimmed. It is written after each successful
// sync, and becomes durable with the next one. The format is big-endian:
//
//	magic 8 bytes "LEATMARK"
//	segment's base offset int64
//	synced file position int64, exclusive
//	synced offset int64, exclusive
//	CRC-32C uint32 of the preceding 32 bytes
//	4 bytes 0xff
type syncPoint struct {
	base     int64
	position int64
	offset   int64
}

const syncPointSize = 40

var syncPointMagic = []byte("LEATMARK")

func (m syncPoint) encode(dst *[syncPointSize]byte) {
	copy(dst[:], syncPointMagic)
	binary.BigEndian.PutUint64(dst[8:], uint64(m.base))
	binary.BigEndian.PutUint64(dst[16:], uint64(m.position))
	binary.BigEndian.PutUint64(dst[24:], uint64(m.offset))
	binary.BigEndian.PutUint32(dst[32:], crc32.Checksum(dst[:32], castagnoli))
	binary.BigEndian.PutUint32(dst[36:], 0xffffffff)
}

// decodeSyncPoint decodes the last bytes of a segment file. It returns false unless they are a valid sync point for
// that segment.
func decodeSyncPoint(b []byte, base, fileSize int64) (syncPoint, bool) {
	if len(b) != syncPointSize || !bytes.Equal(b[:8], syncPointMagic) || binary.BigEndian.Uint32(b[36:]) != 0xffffffff ||
		crc32.Checksum(b[:32], castagnoli) != binary.BigEndian.Uint32(b[32:]) {
		return syncPoint{}, false
	}
	m := syncPoint{
		base:     int64(binary.BigEndian.Uint64(b[8:])),
		position: int64(binary.BigEndian.Uint64(b[16:])),
		offset:   int64(binary.BigEndian.Uint64(b[24:])),
	}
	if m.base != base || m.position < 0 || m.position > fileSize-syncPointSize || m.offset < base {
		return syncPoint{}, false
	}
	return m, true
}
