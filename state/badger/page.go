package badger

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// Badger needs about a microsecond and several allocations for each key that it writes, whatever the size of the value. So a
// key of Badger has a page of adjacent rows:
//
//	key:   | pagePrefix (1) | key of the last row |
//	value: | number of the page in its run (uvarint) | row | row | ... | CRC-32C of the key and all before (4, big-endian) |
//	row:   | key length (uvarint) | value length + 1, or 0 for a deletion (uvarint) | key | value |
//
// The page of a row is the first one whose key is not less than that of the row. Badger skips what it cannot read without
// an error, and the numbers of the pages reveal that.
//
// Badger limits its keys to 65,000 bytes, but those of rows have no limit. So a long key is cut, and the number of the page
// keeps the pages with the same beginning apart and in order:
//
//	key:   | pagePrefix (1) | key of the last row (cutKeyBytes) | number of the page (8, big-endian) |
//
// A search for such a key finds the first page with its beginning, and reads on from there. That is slow only if many keys
// share their first cutKeyBytes.
const (
	// pagePrefix is needed because Badger has no empty key, and hides those that begin with "!badger!".
	pagePrefix = 1
	// pageBytes is the size at which a page is full. Larger pages are cheaper to write, and more expensive to read.
	pageBytes = 768
	// cutKeyBytes is Badger's limit, without the prefix and the number of a page.
	cutKeyBytes = 65000 - 1 - 8
)

// appendSearchKey appends the least key that the page of a row can have.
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

// row is the latest write of a key in a run.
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

var errPage = errors.New("a page is cut")

// decodePage verifies a page, and appends its rows to an empty list. They refer to the page, and there is at least one.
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
