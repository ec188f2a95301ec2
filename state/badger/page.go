package badger

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// Writing a key to Badger costs about a microsecond and several allocations, regardless of the value's size. To
// amortize this cost, each Badger entry holds a page of adjacent rows:
//
//	key:   | pagePrefix (1) | last row's key | version (8) |
//	value: | body's length (4, big-endian) | body's CRC-32C (4, big-endian) | body |
//	body:  | page number (uvarint) | row | row | ... |
//	row:   | key length (uvarint) | value length + 1, or 0 for a deletion (uvarint) | key | value |
//
// A row belongs to the first page whose key is greater than or equal to the row's key. Badger silently skips
// unreadable data, so pages are numbered to expose gaps.
//
// Badger limits keys to about 65,000 bytes, but row keys are unlimited. Longer keys are truncated, so several pages can
// have the same key. The version is the page's number, which keeps those pages in order. A scan from such a key seeks to
// the first of them, and reads on from there.
const (
	// pagePrefix starts every page key, because Badger rejects empty keys.
	pagePrefix = 1
	// pageBytes is the size at which a page is full. Larger pages are cheaper to write, and more expensive to read.
	pageBytes       = 768
	pageHeaderBytes = 8

	maxPageKeyBytes = 65000
	// cutKeyBytes leaves room for the prefix and the version.
	cutKeyBytes = maxPageKeyBytes - 1 - 8
)

// appendPageKey appends the key of a page. last is the key of its last row.
func appendPageKey(dst, last []byte, number uint64) []byte {
	dst = append(dst, pagePrefix)
	dst = append(dst, last[:min(len(last), cutKeyBytes)]...)
	return binary.BigEndian.AppendUint64(dst, number)
}

// appendSearchKey appends the Badger key to seek to when looking for the page that contains key.
func appendSearchKey(dst, key []byte) []byte { return appendPageKey(dst, key, 0) }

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

// beginPage appends a page without rows. Call sealPage after appending them.
func beginPage(dst []byte, number uint64) []byte {
	return binary.AppendUvarint(append(dst, make([]byte, pageHeaderBytes)...), number)
}

// sealPage fills in a page's header. seed is the run's.
func sealPage(encoded []byte, seed uint32) {
	body := encoded[pageHeaderBytes:]
	binary.BigEndian.PutUint32(encoded, uint32(len(body)))
	binary.BigEndian.PutUint32(encoded[4:], crc32.Update(seed, castagnoli, body))
}

// pageSize returns the unverified size of the page with which data begins.
func pageSize(data []byte) int64 { return pageHeaderBytes + int64(binary.BigEndian.Uint32(data)) }

var errPage = errors.New("a page is truncated")

// page is a verified copy of a page. It has at least one row.
type page struct {
	encoded []byte
	number  uint64
	rows    []row // these alias encoded
}

func (p *page) lastKey() []byte { return p.rows[len(p.rows)-1].key }

// search returns the index of the first row at or after key, and whether that row has the key.
func (p *page) search(key []byte) (at int, found bool) {
	return slices.BinarySearchFunc(p.rows, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
}

// load reads the page with which data begins. It verifies a copy, because the operating system may read a mapped file
// from the disk again at any time.
func (p *page) load(data []byte, seed uint32) error {
	if len(data) < pageHeaderBytes {
		return errPage
	}
	size := pageSize(data)
	if size > int64(len(data)) {
		return errPage
	}
	p.encoded = append(p.encoded[:0], data[:size]...)
	body := p.encoded[pageHeaderBytes:]
	if got, want := crc32.Update(seed, castagnoli, body), binary.BigEndian.Uint32(p.encoded[4:]); got != want {
		return fmt.Errorf("the checksum of a page is %08x, expected %08x", got, want)
	}
	return p.decodeBody(body)
}

// decodeBody sets the page's number and rows.
func (p *page) decodeBody(body []byte) error {
	number, n := binary.Uvarint(body)
	if n <= 0 || n == len(body) {
		return errPage
	}
	p.number = number
	p.rows = p.rows[:0]
	for rest := body[n:]; len(rest) > 0; {
		keySize, n := binary.Uvarint(rest)
		tag, m := binary.Uvarint(rest[max(n, 0):])
		if n <= 0 || m <= 0 {
			return errPage
		}
		valueSize := max(tag, 1) - 1
		rest = rest[n+m:]
		if keySize > uint64(len(rest)) || valueSize > uint64(len(rest))-keySize {
			return errPage
		}
		size := keySize + valueSize
		p.rows = append(p.rows, row{rest[:keySize:keySize], rest[keySize:size:size], tag == 0})
		rest = rest[size:]
	}
	return nil
}
