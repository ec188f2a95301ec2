// Package rowdiff counts the rows in which a rebuilt store differs from the store that it would replace.
//
// A [Sample] follows both changelogs while the previous version is still running, so only the last few records are left to
// read during the handover. It keeps all rows if they fit into its memory. Otherwise it keeps fewer partitions, and in the
// end only some keys of the first one. The package is pure.
package rowdiff

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// Side is one of the two stores.
type Side int

// The sides.
const (
	Previous Side = iota
	Rebuilt
)

// Table describes two stores with the same keys and partitions, with one value in each row. In a versioned store,
// each version counts as a row.
type Table struct {
	Store      string
	Kind       state.Kind
	Partitions int32
	// Changelogs and Values are indexed by [Side].
	Changelogs [2]string
	Values     [2]plan.StoredType
	// WindowsAfter excludes the windows that begin at or before this time, and the sessions that end by then.
	WindowsAfter int64
	// IgnoresMissing restricts the comparison to the rows that both stores have.
	IgnoresMissing bool
	// IsCollected is set for the store of a [plan.Collector]. It has no predecessor, so its partitions are compared with each other.
	IsCollected bool
}

// Counts is the result of a comparison.
type Counts struct {
	// Rows counts the compared rows of the previous store. Changed and Removed are among them. A row that only gains or
	// loses fields hasn't changed.
	Rows    int64 `json:"rows"`
	Changed int64 `json:"changed,omitempty"`
	Removed int64 `json:"removed,omitempty"`
	Added   int64 `json:"added,omitempty"`
	// Contested counts the rows of a collector's store for which another partition has a different value.
	Contested int64 `json:"-"`
	// Field names one of the fields that have changed, or is "".
	Field string `json:"field,omitempty"`
	// LastWindow is the time of the latest window that was changed or removed.
	LastWindow int64 `json:"-"`
	// IsSample is set unless all rows were compared.
	IsSample bool `json:"is_sample,omitempty"`
}

// Overwritten returns how many of the previous rows the rebuilt store would change or remove.
func (c Counts) Overwritten() int64 { return c.Changed + c.Removed }

// String returns a text such as `of 200 rows, 3 changed (field "Sum"), 1 removed, 0 added`.
func (c Counts) String() string {
	var b strings.Builder
	b.WriteString("of ")
	if c.IsSample {
		b.WriteString("a sample of ")
	}
	fmt.Fprintf(&b, "%d rows, %d changed", c.Rows, c.Changed)
	if c.Field != "" {
		fmt.Fprintf(&b, " (field %q)", c.Field)
	}
	fmt.Fprintf(&b, ", %d removed, %d added", c.Removed, c.Added)
	return b.String()
}

// Sample holds both stores' values for some keys. It is not safe for concurrent use.
type Sample struct {
	table Table
	rows  map[rowID]*row
	// expired has the time up to which either store's windows have expired, by partition.
	expired map[int32]int64
	// The sample includes exactly the rows whose position is below limit. The limit only ever falls, so no included row
	// has missed a record.
	limit           float64
	bytes, maxBytes int
}

type rowID struct {
	partition int32
	key       string
}

// position returns the row's partition plus a fraction that depends on its key. A collector's store is sampled by key alone.
func (s *Sample) position(id rowID) float64 {
	fraction := float64(crc32.ChecksumIEEE([]byte(id.key))) / (1 << 32)
	if s.table.IsCollected {
		return fraction
	}
	return float64(id.partition) + fraction
}

type row struct {
	// values is indexed by Side. A value is nil if that store lacks the row.
	values [2][]byte
	// window is the time by which the row expires. It is valid only for windows and sessions.
	window int64
	// mismatch is valid if isCompared is set.
	mismatch   mismatch
	isCompared bool
}

func (r *row) size(id rowID) int {
	const overhead = 150
	return overhead + len(id.key) + len(r.values[Previous]) + len(r.values[Rebuilt])
}

// NewSample returns an empty sample that uses about maxBytes of memory at most.
func NewSample(table Table, maxBytes int) *Sample {
	return &Sample{table: table, rows: map[rowID]*row{}, expired: map[int32]int64{}, limit: float64(table.Partitions), maxBytes: maxBytes}
}

// Includes reports whether the sample still needs a partition's records.
func (s *Sample) Includes(partition int32) bool {
	return s.table.IsCollected || float64(partition) < s.limit
}

// Add takes a changelog partition's next committed record.
func (s *Sample) Add(side Side, partition int32, record *plan.Record) {
	var window int64
	if s.table.Kind.Expires() {
		key, _ := statekey.StoreKey(nil, s.table.Kind, record.Key)
		window, _, _ = statekey.SplitWindowKey(key)
	}
	if isClockRow := window < 0; isClockRow {
		// The timestamp only says which rows were deleted. A session that expires as it closes isn't written anymore, so until
		// its deletion, its row depends on when the task happened to commit.
		clock, _ := statekey.DecodeClockRow(record.Value) // other metadata rows have no cutoff
		s.expired[partition] = max(s.expired[partition], record.Timestamp, clock.Cutoff)
		return
	}
	id := rowID{partition, string(record.Key)}
	if !s.wants(id, window) {
		return
	}
	r := s.rows[id]
	if r == nil {
		r = &row{window: window}
	} else {
		s.remove(id)
	}
	r.values[side] = bytes.Clone(s.table.valueIn(record))
	r.isCompared = false
	if r.values[Previous] != nil || r.values[Rebuilt] != nil {
		s.rows[id] = r
		s.bytes += r.size(id)
	}
	if s.bytes > s.maxBytes {
		s.shrink()
	}
}

// valueIn returns the user's value in a changelog record, or nil if there is none.
func (t Table) valueIn(record *plan.Record) []byte {
	if t.IsCollected {
		result, err := plan.ParseCollected(record.Value)
		if err != nil {
			return record.Value // the task that sends the row will report the damage
		}
		return append([]byte{}, result.Record.Value...) // a collected tombstone is a row too
	}
	if t.Kind == state.Versioned {
		value, isValue := bytes.CutPrefix(record.Value, []byte{statekey.ValueVersion})
		if !isValue || bytes.Equal(record.Key, statekey.VersionClockKey()) {
			return nil
		}
		return value
	}
	if len(record.Value) < statekey.TimestampSize {
		return nil
	}
	return record.Value[statekey.TimestampSize:]
}

func (s *Sample) wants(id rowID, window int64) bool {
	isOld := window <= max(s.table.WindowsAfter, s.expired[id.partition])
	return s.position(id) < s.limit && !(isOld && s.table.Kind.Expires())
}

func (s *Sample) remove(id rowID) {
	s.bytes -= s.rows[id].size(id)
	delete(s.rows, id)
}

func (s *Sample) removeUnwanted() {
	for id, r := range s.rows {
		if !s.wants(id, r.window) {
			s.remove(id)
		}
	}
}

// shrink frees at least a quarter of the memory.
func (s *Sample) shrink() {
	s.removeUnwanted()
	for s.bytes > s.maxBytes/4*3 && len(s.rows) > 1 {
		// Lower the limit towards the first row instead of zero, because the first partitions may be empty.
		first := s.limit
		last := 0.0
		for id := range s.rows {
			first = min(first, s.position(id))
			last = max(last, s.position(id))
		}
		s.limit = first + (last-first)*0.7
		s.removeUnwanted()
	}
}

// Count compares the rows. The result is exact for the sample if both stores include the same input.
func (s *Sample) Count() Counts {
	s.removeUnwanted()
	if s.table.IsCollected {
		return Counts{Contested: s.countContested()}
	}
	c := Counts{IsSample: s.limit < float64(s.table.Partitions)}
	for _, r := range s.rows {
		was := r.values[Previous]
		now := r.values[Rebuilt]
		switch {
		case was != nil && now != nil:
			c.Rows++
			if !r.isCompared {
				r.mismatch = s.table.compare(was, now)
				r.isCompared = true
			}
			if r.mismatch.differs {
				c.Changed++
				c.LastWindow = max(c.LastWindow, r.window)
				c.Field = max(c.Field, r.mismatch.field) // any field will do, as long as it is always the same
			}
		case s.table.IgnoresMissing:
		case now == nil:
			c.Rows++
			c.Removed++
			c.LastWindow = max(c.LastWindow, r.window)
		default:
			c.Added++
		}
	}
	return c
}

func (s *Sample) countContested() (contested int64) {
	values := map[string][]byte{}
	for id, r := range s.rows {
		if other, found := values[id.key]; found && !bytes.Equal(other, r.values[Rebuilt]) {
			contested++
		}
		values[id.key] = r.values[Rebuilt]
	}
	return contested
}
