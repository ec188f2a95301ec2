package brokersim

import "encoding/binary"

// digest is a hash of a sequence of values. It is the same in every process and fast, because it
// processes eight bytes at a time. It is not safe against attackers.
type digest uint64

// word mixes v into the hash.
func (d *digest) word(v uint64) {
	x := (uint64(*d)^v)*0x9e3779b97f4a7c15 + 1
	*d = digest(x ^ x>>32)
}

// bytes mixes b and its length into the hash.
func (d *digest) bytes(b []byte) {
	d.word(uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		d.word(binary.LittleEndian.Uint64(b))
	}
	if len(b) > 0 {
		var last [8]byte
		copy(last[:], b)
		d.word(binary.LittleEndian.Uint64(last[:]))
	}
}

func digestOf(b []byte) uint64 {
	var d digest
	d.bytes(b)
	return uint64(d)
}
