package wire

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// API describes a Kafka API and the range of versions that the broker serves.
type API struct {
	Key      int16
	Min, Max int16
}

// Table is an immutable set of served APIs.
type Table struct {
	rows  []API                   // sorted by key
	roots [kmsg.MaxKey + 1]*field // the compiled schemas by key, or nil
}

// NewTable returns the table for rows. It fails if a key appears twice, has no schema, or has
// versions that kmsg does not know.
func NewTable(rows []API) (*Table, error) {
	t := &Table{}
	t.rows = slices.SortedFunc(slices.Values(rows), func(a, b API) int { return cmp.Compare(a.Key, b.Key) })
	for _, r := range t.rows {
		if r.Key < 0 || r.Key > kmsg.MaxKey {
			return nil, fmt.Errorf("api key %d does not exist", r.Key)
		}
		if t.roots[r.Key] != nil {
			return nil, fmt.Errorf("api key %d (%s) is in the table twice", r.Key, kmsg.NameForKey(r.Key))
		}
		if _, ok := schemas[r.Key]; !ok {
			return nil, fmt.Errorf("api key %d (%s) has no schema", r.Key, kmsg.NameForKey(r.Key))
		}
		if known := kmsg.RequestForKey(r.Key).MaxVersion(); r.Min < 0 || r.Min > r.Max || r.Max > known {
			return nil, fmt.Errorf("api key %d (%s): versions %d to %d are not within 0 to %d", r.Key, kmsg.NameForKey(r.Key), r.Min, r.Max, known)
		}
		root, err := compile(schemas[r.Key])
		if err != nil {
			return nil, err
		}
		t.roots[r.Key] = root
	}
	return t, nil
}

// Rows returns the rows, sorted by key. The slice is shared.
func (t *Table) Rows() []API { return t.rows }

// Lookup returns the row for a key.
func (t *Table) Lookup(key int16) (*API, bool) {
	i, found := slices.BinarySearchFunc(t.rows, key, func(r API, key int16) int { return cmp.Compare(r.Key, key) })
	if !found {
		return nil, false
	}
	return &t.rows[i], true
}

// Name returns the name of an API in Kafka, or "Unknown".
func Name(key int16) string { return kmsg.NameForKey(key) }

// Keys of APIs that this package or the server handles in a special way.
const (
	ProduceKey     = 0
	APIVersionsKey = 18
)

// The types of coordinators in FindCoordinator.
const (
	GroupCoordinator       = 0
	TransactionCoordinator = 1
)
