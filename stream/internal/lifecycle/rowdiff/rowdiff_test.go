package rowdiff

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
)

// columns is a serde in the user's own format, whose second column is new.
type columns struct{}

func (columns) Decode(encoded []byte) (row struct{ Old, New string }, err error) {
	row.Old, row.New, _ = strings.Cut(string(encoded), ",")
	return row, nil
}

func TestSampleStaysWithinItsMemory(t *testing.T) {
	const partitions, rows = 4, 3000
	for _, maxBytes := range []int{1 << 20, 1 << 18, 1 << 15} {
		s := NewSample(Table{Partitions: partitions, Values: [2]plan.StoredType{Rebuilt: {Serde: columns{}}}}, maxBytes)
		put := func(side Side, key int, value string) {
			s.Add(side, int32(1+key%(partitions-1)), &plan.Record{Key: fmt.Append(nil, key), Value: []byte("12345678" + value)})
			if s.bytes > maxBytes {
				t.Fatalf("the sample has %d bytes, want at most %d", s.bytes, maxBytes)
			}
		}
		for key := range rows {
			put(Previous, key, "0")
			put(Rebuilt, rows-1-key, "outdated")
		}
		for key := range rows {
			put(Rebuilt, key, fmt.Sprint(key%2, ",new"))
		}
		got := s.Count()
		isAboutHalf := got.Changed > got.Rows/3 && got.Changed < got.Rows*2/3
		if !isAboutHalf || got.Added+got.Removed > 0 || got.IsSample != (got.Rows < rows) || got.Field != "Old" {
			t.Errorf("with %d bytes: %v", maxBytes, got)
		}
	}
}

// A rebuild runs through a session between two commits, and doesn't write it because it has expired by then.
func TestExpiredSessionsAreIgnoredBeforeTheirDeletion(t *testing.T) {
	const firstKept, cutoff = 1000, 1100
	s := NewSample(Table{Kind: state.Session, Partitions: 1}, 1<<20)
	put := func(side Side, end int64, value []byte, timestamp int64) {
		key, _ := statekey.ChangelogKey(nil, state.Session, statekey.SessionKey(nil, end, end, nil))
		s.Add(side, 0, &plan.Record{Key: key, Value: value, Timestamp: timestamp})
	}
	put(Previous, cutoff-1, []byte("12345678expired"), 0)
	put(Previous, cutoff+1, []byte("12345678lost"), 0)
	clock := binary.BigEndian.AppendUint64(make([]byte, 2*statekey.TimestampSize), cutoff)
	put(Previous, -1, clock, firstKept)
	put(Rebuilt, -1, clock, firstKept)
	if got := s.Count(); got.Rows != 1 || got.Removed != 1 {
		t.Errorf("%v, want only the unexpired session", got)
	}
}
