package postgres

import (
	"fmt"
	"reflect"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/sink"
)

// rows calls the user's row function.
//
// A tombstone has no value, so to find the row to delete, we call the function with a placeholder. That works only if
// the key columns don't depend on the value. rows verifies this with synthetic values before the app starts, and
// again for each record. The per-record check costs a second call, but catches columns that depend on the value only
// in some cases.
type rows[K, V, R any] struct {
	f           func(K, V) R
	keys        columns
	provisional []int // the index of the field that marks provisional results, or nil
	deletes     bool  // null values delete rows
}

// of returns the row of a record. If the value is null, only its key columns are valid.
func (r rows[K, V, R]) of(record sink.Record[K, V]) (reflect.Value, error) {
	switch {
	case record.Null && r.deletes:
		return r.ofKey(record.Key)
	case record.Null:
		return reflect.Value{}, fmt.Errorf("%w: the value is null: only Upsert without NoDeletes deletes rows", sink.ErrRejected)
	}
	row, err := r.call(record.Key, record.Value)
	if err == nil && r.provisional != nil {
		row.FieldByIndex(r.provisional).SetBool(record.Provisional)
	}
	if err == nil && r.deletes {
		err = r.checkKey(record.Key, row)
	}
	return row, err
}

// keyOf returns the key columns of a record's row as text.
func (r rows[K, V, R]) keyOf(key K, value V) (string, error) {
	row, err := r.of(sink.Record[K, V]{Key: key, Value: value, Null: r.deletes})
	if err != nil {
		return "", err
	}
	var texts []string
	for _, c := range r.keys {
		texts = append(texts, fmt.Sprint(reflect.Indirect(row.FieldByIndex(c.Field.Index))))
	}
	return fmt.Sprintf("%q", texts), nil
}

// ofKey returns a row whose key columns correspond to key. It first tries the zero value. If the function panics on
// that, for example by dividing by a count, it tries a non-zero value.
func (r rows[K, V, R]) ofKey(key K) (reflect.Value, error) {
	if row, err := r.call(key, *new(V)); err == nil {
		return row, nil
	}
	return r.call(key, sample[V](1))
}

func (r rows[K, V, R]) call(key K, value V) (row reflect.Value, err error) {
	defer rejectOnPanic(&err)
	return reflect.ValueOf(new(r.f(key, value))).Elem(), nil
}

// rejectOnPanic rejects the record if the row function or a field's method panics. It must be deferred.
func rejectOnPanic(err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("%w: %w", sink.ErrRejected, plan.Recovered(value))
	}
}

// checkKey returns an error if a tombstone for key would fail to find this row. That is a bug in the program, not a
// bad record.
func (r rows[K, V, R]) checkKey(key K, row reflect.Value) error {
	deleted, err := r.ofKey(key)
	if err != nil {
		return nil // a real delete would fail with this error, so it can't silently miss the row
	}
	for _, c := range r.keys {
		if !reflect.DeepEqual(row.FieldByIndex(c.Field.Index).Interface(), deleted.FieldByIndex(c.Field.Index).Interface()) {
			return fmt.Errorf("the key column %q depends on the value, which a delete does not have: "+
				"take it from the key of the record (see topology.SelectKey), or add postgres.NoDeletes()", c.Name)
		}
	}
	return nil
}

// check looks for key columns that depend on the value.
func (r rows[K, V, R]) check() error {
	if !r.deletes {
		return nil
	}
	key := sample[K](1)
	row, err := r.call(key, sample[V](2))
	if err != nil {
		return nil // the function rejects synthetic values, so rely on the per-record check
	}
	return r.checkKey(key, row)
}

// sample returns a value whose exported fields are filled with non-zero data derived from n.
func sample[T any](n int) (v T) {
	const depth = 5 // limits the nesting for recursive types
	fill(reflect.ValueOf(&v).Elem(), n, depth)
	return v
}

func fill(v reflect.Value, n, depth int) {
	filled := func(t reflect.Type) reflect.Value {
		part := reflect.New(t).Elem()
		fill(part, n, depth-1)
		return part
	}
	switch t := v.Type(); {
	case depth == 0:
	case t.Kind() == reflect.Struct && t != reflect.TypeFor[time.Time]():
		for _, field := range v.Fields() {
			fill(field, n, depth-1)
		}
	case !v.CanSet():
	case t.Kind() == reflect.Struct:
		v.Set(reflect.ValueOf(time.Date(2000+n, 1, 1, 0, 0, 0, 0, time.UTC)))
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(n).Convert(t))
	case t.Kind() == reflect.Bool:
		v.SetBool(true)
	case t.Kind() == reflect.String:
		v.SetString(strconv.Itoa(n))
	case t.Kind() == reflect.Pointer:
		v.Set(filled(t.Elem()).Addr())
	case t.Kind() == reflect.Slice:
		v.Set(reflect.Append(v, filled(t.Elem())))
	case t.Kind() == reflect.Array && v.Len() > 0:
		fill(v.Index(0), n, depth-1)
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(filled(t.Key()), filled(t.Elem()))
	}
}
