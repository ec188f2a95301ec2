// Package debezium reads Debezium's change data capture topics as typed rows.
//
//	type Order struct {
//		CustomerID int64
//		Total      *big.Rat
//		PlacedAt   time.Time
//	}
//
//	orders := t.From(debezium.Topic[int64, Order]("shop.public.orders")).ToTable("orders")
//
// See docs/guides/debezium.md for the connector settings.
package debezium

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/schema/avro"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Topic declares the topic to which Debezium publishes a table's changes. Each record's value is the row after the
// change, or nil if the row was deleted, so ToTable produces a copy of the database table. Apps can only read such a
// topic, but tests can send rows to it.
//
// K is the primary key's type. For a composite key, use a struct with one field per column. Row is a struct with the
// columns that your program needs. Fields are matched to columns ignoring case and underscores, so CustomerID matches
// customer_id. Use the tag `db:"name"` to name the column explicitly, or `db:"-"` to skip a field.
//
// A record that lacks a field's column is an error, even if the field is a pointer. To read records from before a
// schema change, add a tag option:
//
//	`db:",default=null"`       the column was added, and is NULL in existing rows
//	`db:",default=EUR"`        the column was added with this default; it must be the last option
//	`db:"remark,alias=note"`   the column was renamed from note
//
// If you add a field to Row, the next deploy will rebuild the stored rows from the topic, because they lack that
// column.
//
// Decoding never silently alters a value. If a field can't represent a value exactly, the record fails with an error
// that names the column. Use these Go types:
//
//	smallint, integer, bigint       any integer type that can hold the value
//	real, double precision          float32, float64
//	numeric, money                  *big.Rat, string, or a struct with UnmarshalText
//	date, timestamp, timestamptz    time.Time in UTC, or string, which can also hold infinity
//	time, interval                  time.Duration or string
//	json, jsonb, hstore             json.RawMessage, string, or any type for encoding/json
//	bytea                           []byte
//	text, uuid, enums and others    string, or a type with UnmarshalText
//	arrays                          slices
//	NULL                            a pointer, slice or map
//
// Records can be JSON, or Avro if the app has a Schema Registry. JSON records must include their schemas if they
// contain times other than timestamptz, or decimals that aren't written as numbers. Records that were unwrapped by
// the ExtractNewRecordState transformation are supported too.
//
// Two kinds of changes are reported as errors, because ignoring them would corrupt the table: a TRUNCATE, and an
// update from which PostgreSQL omitted a large (TOASTed) column that Row needs.
func Topic[K, Row any](name string, opts ...topology.TopicOption) topology.Topic[K, *Row] {
	keys := newFormat(reflect.TypeFor[K](), true)
	rows := newFormat(reflect.TypeFor[Row](), false)
	return topology.NewTopic[K, *Row](name, &typed[K]{format: keys}, &typed[*Row]{format: rows}, opts...)
}

// typed is the serde for keys or rows.
type typed[T any] struct {
	format   *format
	registry *serde.Registry
}

func (s *typed[T]) Name() string         { return s.format.name }
func (s *typed[T]) Schema() serde.Schema { return s.format }

// Check always fails, which prevents this read-only serde from being used for a store. See serde.Check.
func (s *typed[T]) Check() error { return errReadOnly }

func (s *typed[T]) Bind(at serde.Place) serde.Serde[T] {
	if at.Topic != "" {
		return &typed[T]{s.format, at.Registry}
	}
	if err := s.format.options.CheckJSONTags(s.format.goType); err != nil {
		return schemas.Lossy[T]{Serde: serde.For[T](), Err: err}
	}
	return serde.For[T]()
}

func (s *typed[T]) Append(dst []byte, _ T) ([]byte, error) { return dst, errReadOnly }

func (s *typed[T]) Decode(src []byte) (v T, err error) {
	if err := s.format.decode(s.registry, src, &v); err != nil {
		return *new(T), fmt.Errorf("%s: %w", s.format.name, err)
	}
	return v, nil
}

var errReadOnly = errors.New("only Debezium writes this format: use another serde, such as serde.JSON")

// Check implements serde.Schema.
func (f *format) Check() error {
	if !f.options.Key && (f.goType.Kind() != reflect.Struct || !avro.IsStruct(f.goType)) {
		return fmt.Errorf("%v has no columns: use a struct with exported fields", f.goType)
	}
	return f.options.CheckTags(f.goType)
}

// Prepare implements serde.Schema.
func (f *format) Prepare(context.Context, serde.Place, bool) (string, error) { return "", errReadOnly }

// Converter returns the registry's schema converter. plan.Physical.SchemaConverter calls it.
func (f *format) Converter(r *serde.Registry) plan.SchemaConverter { return schemas.Of(r).Converter() }

// RegistryIsOptional is a marker method for plan.TopicSchema.NeedsRegistry. JSON records don't need a registry.
func (f *format) RegistryIsOptional() {}

// Deletes implements plan.Deleter.
func (f *format) Deletes(at serde.Place, value []byte) (bool, error) {
	if at.Topic == "" {
		return false, nil
	}
	row, err := f.rowOf(at.Registry, value)
	return row == nil && err == nil, err
}
