package tables

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// Extremes returns the operator that finds the least or the greatest result of f in each group of a table. Whenever that
// extreme changes, the operator sends it to an ordinary table, which is its only reader.
//
//go:noinline
func Extremes[K, V any, N cmp.Ordered](spec run.Input[K, Change[V]], f func(V) N, greatest bool) run.Compile {
	return func(i *run.Instance, n *graph.Node) any {
		results := stores.NewUpdates[K, N](i, n)
		in := run.NewInlet(i, n, run.Erase(spec))
		values := &sortedValues{i: i, operator: n.Name, store: i.Ctx.Store(n.Store.Name), greatest: greatest}
		number := new(N)
		reflected := reflect.ValueOf(number).Elem()
		encode := func(v V, isPresent bool) []byte {
			if !isPresent {
				return nil
			}
			*number = f(v)
			return sortable(reflected, greatest)
		}
		return run.Sink[K, Change[V]](func(r *run.Record[K, Change[V]]) error {
			group, err := stores.AppendSized(nil, spec.Key, r.Key)
			if err != nil {
				return in.Handle(run.Wrap("key", err), r)
			}
			removed := encode(r.Value.Old, r.Value.HasOld)
			added := encode(r.Value.New, r.Value.HasNew)
			extreme, changed, err := values.replace(group, removed, added, r.Time.UnixMilli())
			if err == nil && extreme != nil {
				err = setSortable(reflected, extreme)
			}
			if err != nil || !changed {
				return run.Broken(i, n.Name, err)
			}
			return results.Emit(r.Key, r.Time.UnixMilli(), *number, extreme != nil, true)
		})
	}
}

// sortedValues keeps all values of each group in order, because any of them can become the extreme when other rows are
// deleted. Each distinct value has a row of its own, so the cost of a change doesn't grow with its group:
//
//	| group length (4) | group (n) |              ->  | the extreme value |
//	| group length (4) | group (n) | value (n) |  ->  | number of rows with that value (8) |
//
// Values are encoded by [sortable]. The first kind of row saves a scan, unless a change removes the extreme.
type sortedValues struct {
	i        *run.Instance
	operator string
	store    plan.Store
	greatest bool
}

var (
	errValues       = errors.New("the stored values of a group are damaged")
	errUnknownValue = errors.New("a row has left its group with a value that was never added, so the group's result may be stale: " +
		"if you have changed the function, raise the operator's Version")
)

// replace removes one value from a group and adds another. Either can be nil. It returns the group's extreme, which is nil
// if the group is empty.
func (s *sortedValues) replace(group, removed, added []byte, timestamp int64) (extreme []byte, changed bool, err error) {
	if bytes.Equal(removed, added) {
		return nil, false, nil
	}
	before, found, err := s.store.Get(nil, group)
	if err != nil {
		return nil, false, err
	}
	if found {
		extreme = before
	}
	if added != nil {
		if _, err := s.count(group, added, 1, timestamp); err != nil {
			return nil, false, err
		}
		if extreme == nil || s.beats(added, extreme) {
			extreme = added
		}
	}
	if removed != nil {
		left, err := s.count(group, removed, -1, timestamp)
		if err == nil && left == 0 && bytes.Equal(removed, extreme) {
			extreme, err = s.runnerUp(group, removed)
		}
		if err != nil {
			return nil, false, err
		}
	}
	switch {
	case bytes.Equal(before, extreme):
		return extreme, false, nil
	case extreme == nil:
		return nil, true, s.store.Delete(group, timestamp)
	}
	return extreme, true, s.store.Put(group, extreme, timestamp)
}

func (s *sortedValues) beats(a, b []byte) bool {
	if s.greatest {
		return bytes.Compare(a, b) > 0
	}
	return bytes.Compare(a, b) < 0
}

func valueKey(group, value []byte) []byte { return append(group[:len(group):len(group)], value...) }

// count changes the number of a group's rows that have a value, and returns the new number.
func (s *sortedValues) count(group, value []byte, change, timestamp int64) (rows int64, err error) {
	key := valueKey(group, value)
	stored, found, err := s.store.Get(nil, key)
	switch {
	case err != nil:
		return 0, err
	case found && len(stored) != 8:
		return 0, fmt.Errorf("%w: a count has %d bytes", errValues, len(stored))
	case found:
		rows = int64(binary.BigEndian.Uint64(stored))
	case change < 0:
		s.i.Ctx.Warn(s.operator, errUnknownValue)
		return 0, nil
	}
	rows += change
	if rows == 0 {
		return 0, s.store.Delete(key, timestamp)
	}
	return rows, s.store.Put(key, binary.BigEndian.AppendUint64(stored[:0], uint64(rows)), timestamp)
}

// runnerUp returns the value that follows a group's previous extreme, or nil. The scan starts at that extreme, so that it
// doesn't have to skip the tombstones of all earlier ones.
func (s *sortedValues) runnerUp(group, previous []byte) (value []byte, err error) {
	from, to := append(valueKey(group, previous), 0), statekey.PrefixEnd(group)
	if s.greatest {
		from, to = valueKey(group, []byte{sortableMark}), valueKey(group, previous)
	}
	err = s.store.Scan(from, to, s.greatest, func(key, _ []byte) bool {
		value = bytes.Clone(key[len(group):])
		return false
	})
	return value, err
}

const (
	// sortableMark begins each encoded value, so that even the empty string has a key that differs from its group's.
	sortableMark = 1
	signBit      = 1 << 63
)

// sortable encodes a number or a string so that the bytes sort like the values. NaN beats every other value, as in the
// built-in min and max.
func sortable(v reflect.Value, greatest bool) []byte {
	var bits uint64
	switch {
	case v.Kind() == reflect.String:
		return append([]byte{sortableMark}, v.String()...)
	case v.CanInt():
		bits = uint64(v.Int()) ^ signBit
	case v.CanUint():
		bits = v.Uint()
	case math.IsNaN(v.Float()) && greatest:
		bits = math.MaxUint64
	case math.IsNaN(v.Float()):
		bits = 0
	case math.Signbit(v.Float()):
		bits = ^math.Float64bits(v.Float())
	default:
		bits = math.Float64bits(v.Float()) | signBit
	}
	return binary.BigEndian.AppendUint64([]byte{sortableMark}, bits)
}

// setSortable is the reverse of [sortable].
func setSortable(v reflect.Value, encoded []byte) error {
	value, ok := bytes.CutPrefix(encoded, []byte{sortableMark})
	if ok && v.Kind() == reflect.String {
		v.SetString(string(value))
		return nil
	}
	if !ok || len(value) != 8 {
		return fmt.Errorf("%w: %d bytes are not a %s", errValues, len(encoded), v.Type())
	}
	switch bits := binary.BigEndian.Uint64(value); {
	case v.CanInt():
		v.SetInt(int64(bits ^ signBit))
	case v.CanUint():
		v.SetUint(bits)
	case bits == 0, bits == math.MaxUint64:
		v.SetFloat(math.NaN())
	case bits&signBit == 0:
		v.SetFloat(math.Float64frombits(^bits))
	default:
		v.SetFloat(math.Float64frombits(bits &^ signBit))
	}
	return nil
}
