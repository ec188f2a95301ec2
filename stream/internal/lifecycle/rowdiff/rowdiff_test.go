package rowdiff

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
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
