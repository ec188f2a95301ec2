package badger

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
)

// A run's directory has two files. Integers are big-endian:
//
//	tables:   | Badger table | its hash index | Badger table | its hash index | ... |
//	contents: | seed (4) | entry | entry | ... |
//	entry:    | table's length (4) | hash index's length (4) | last key's length (4) | last key |
//
// The tables cover successive key ranges. Badger builds a table in memory, so they have to be small, but the file that
// holds them can have any size.
const (
	tablesName   = "tables"
	contentsName = "contents"

	// tableBytes is the size at which a table is full. All of its pages start before this offset, so that a hash index can
	// refer to them.
	tableBytes = 1 << offsetBits
	blockBytes = 4 << 10
)

// tableOptions leaves caching to the operating system. It must not enable compression, because lookups read pages in place.
var tableOptions = table.Options{BlockSize: blockBytes, ChkMode: options.OnBlockRead}

// contents is a run's table of contents, the only part of an open run that is on the heap.
type contents struct {
	// seed is a random number that is part of the run's checksums, so that another run's bytes can't pass for this one's.
	seed   uint32
	tables []tableInfo
}

// tableInfo locates a table in the file. The table is in [start, indexStart), and its hash index is in [indexStart, end).
type tableInfo struct {
	start, indexStart, end int
	last                   []byte // the last row's key
}

// size returns the length of the file with the tables.
func (c *contents) size() int {
	if len(c.tables) == 0 {
		return 0
	}
	return c.tables[len(c.tables)-1].end
}

func (c *contents) add(tableLength, indexLength int, last []byte) {
	start := c.size()
	c.tables = append(c.tables, tableInfo{start, start + tableLength, start + tableLength + indexLength, last})
}

// indexSeed returns the seed for a hash index that starts at this offset.
func (c *contents) indexSeed(indexStart int) uint32 { return c.seed + uint32(indexStart) }

// tableFor returns the number of the table that would contain key. key must not exceed the run's last key.
func (c *contents) tableFor(key []byte) int {
	return sort.Search(len(c.tables)-1, func(i int) bool { return bytes.Compare(c.tables[i].last, key) >= 0 })
}

func (c *contents) encode() []byte {
	b := binary.BigEndian.AppendUint32(nil, c.seed)
	for _, t := range c.tables {
		b = binary.BigEndian.AppendUint32(b, uint32(t.indexStart-t.start))
		b = binary.BigEndian.AppendUint32(b, uint32(t.end-t.indexStart))
		b = appendSized(b, t.last)
	}
	return b
}

// decodeContents is the inverse of encode. The keys alias b.
func decodeContents(b []byte) (contents, error) {
	d := &decoder{rest: b}
	c := contents{seed: uint32(d.number(4))}
	for len(d.rest) > 0 {
		c.add(int(d.number(4)), int(d.number(4)), d.sized())
	}
	if d.err != nil {
		return contents{}, fmt.Errorf("read a table of contents: %w", d.err)
	}
	return c, nil
}

// openTable verifies a Badger table's own index, and returns the table. It doesn't copy data, and needs no closing.
func openTable(data []byte) (*table.Table, error) {
	return table.OpenInMemoryTable(data, 0, &tableOptions)
}

// offsetIn returns the position of a value that a table's iterator has returned. Badger has no method for that, but the
// value is a slice of the table's data.
func offsetIn(data, value []byte) (int, error) {
	offset := cap(data) - cap(value)
	if offset < 0 || offset >= len(data) || &data[offset] != &value[0] {
		return 0, errors.New("this version of Badger copies a table's values: build with the version that Leat requires")
	}
	return offset, nil
}
