package badger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// Writing a key to Badger costs about a microsecond and several allocations, regardless of the value's size. To
// amortize this cost, each Badger entry holds a page of adjacent rows:
//
//	key:   | pagePrefix (1) | last row's key |
//	value: | page number (uvarint) | row | row | ... | CRC-32C of the key and the preceding bytes (4, big-endian) |
//	row:   | key length (uvarint) | value length + 1, or 0 for a deletion (uvarint) | key | value |
//
// A row belongs to the first page whose key is greater than or equal to the row's key. Badger silently skips
// unreadable data, so pages are numbered to expose gaps.
//
// Badger limits keys to 65,000 bytes, but row keys are unlimited. Longer keys are truncated, and the page number is
// appended to keep page keys unique and ordered:
//
//	key:   | pagePrefix (1) | last row's key (cutKeyBytes) | page number (8, big-endian) |
//
// A lookup of such a key seeks to the first page with the same prefix, and scans forward. This is slow only if many
// keys share their first cutKeyBytes bytes.
const (
	// pagePrefix starts every page key, because Badger rejects empty keys and hides keys that start with "!badger!".
	pagePrefix = 1
	// pageBytes is the size at which a page is full. Larger pages are cheaper to write, and more expensive to read.
	pageBytes = 768
	// cutKeyBytes is Badger's key size limit, minus room for the prefix and the page number.
	cutKeyBytes = 65000 - 1 - 8
)

// appendSearchKey appends the Badger key to seek to when looking for the page that contains key.
func appendSearchKey(dst, key []byte) []byte {
	return append(append(dst, pagePrefix), key[:min(len(key), cutKeyBytes)]...)
}

// appendPageKey appends the key of a page. last is the key of its last row.
func appendPageKey(dst, last []byte, number uint64) []byte {
	dst = appendSearchKey(dst, last)
	if len(last) < cutKeyBytes {
		return dst
	}
	return binary.BigEndian.AppendUint64(dst, number)
}

// row is a key-value pair or a deletion marker in a run.
type row struct {
	key, value []byte
	deleted    bool
}

// appendRow appends a row to a page.
func appendRow(page []byte, r row) []byte {
	page = binary.AppendUvarint(page, uint64(len(r.key)))
	if r.deleted {
		return append(append(page, 0), r.key...)
	}
	page = binary.AppendUvarint(page, uint64(len(r.value))+1)
	return append(append(page, r.key...), r.value...)
}

func pageChecksum(key, page []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, page)
}

var errPage = errors.New("a page is truncated")

// decodePage verifies a page's checksum and decodes it into rows, which must be empty. The rows alias the page's
// memory. A valid page has at least one row.
func decodePage(rows []row, key, page []byte) (_ []row, number uint64, err error) {
	end := len(page) - crc32.Size
	if end < 0 {
		return nil, 0, errPage
	}
	if got, want := pageChecksum(key, page[:end]), binary.BigEndian.Uint32(page[end:]); got != want {
		return nil, 0, fmt.Errorf("the checksum of a page is %08x, expected %08x", got, want)
	}
	number, n := binary.Uvarint(page[:end])
	if n <= 0 || n == end {
		return nil, 0, errPage
	}
	for rest := page[n:end]; len(rest) > 0; {
		keySize, n := binary.Uvarint(rest)
		tag, m := binary.Uvarint(rest[max(n, 0):])
		if n <= 0 || m <= 0 {
			return nil, 0, errPage
		}
		valueSize := max(tag, 1) - 1
		rest = rest[n+m:]
		if keySize > uint64(len(rest)) || valueSize > uint64(len(rest))-keySize {
			return nil, 0, errPage
		}
		size := keySize + valueSize
		rows = append(rows, row{rest[:keySize:keySize], rest[keySize:size:size], tag == 0})
		rest = rest[size:]
	}
	return rows, number, nil
}
