package record

import "hash/crc32"

// Fingerprint returns a checksum of the timestamp, the key and the value of a record. It is the same for a copy of the record in
// another topic, and is never 0.
func Fingerprint(timestamp int64, key, value []byte) uint64 {
	const odd = 0x9e3779b97f4a7c15 // spreads the timestamp over all bits
	sums := uint64(crc32.Checksum(key, castagnoli))<<32 | uint64(crc32.Checksum(value, castagnoli))
	return max(1, sums^uint64(timestamp+1)*odd)
}

// Fingerprint returns the [Fingerprint] of the record.
func (r *Record) Fingerprint() uint64 { return Fingerprint(r.Timestamp, r.Key, r.Value) }
