// Package debezium reads the topics in which Debezium publishes the changes of a database table.
//
//	type Order struct {
//		CustomerID int64
//		Total      *big.Rat
//		PlacedAt   time.Time
//	}
//
//	orders := t.From(debezium.Topic[int64, Order]("shop.public.orders")).ToTable("orders")
//
// See docs/guides/debezium.md for the settings of the connector.
package debezium

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/avro"
	"github.com/leatlog/leat/internal/kafka/schemas"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Topic returns the topic with the changes of a table. The value of a record is the row after the change, or nil if it was deleted. So
// ToTable gives a copy of the table. An app can only read such a topic, but a test can send rows to it.
//
// K is the type of the primary key, or a struct with its columns if it has several. Row is a struct with the columns that the program uses.
// The field CustomerID gets the column customer_id, or any other that differs only in case and underscores. The tag `db:"name"` sets
// the name, and `db:"-"` leaves the field out.
//
// It is an error if a record lacks the column of a field, also for a pointer. Records from before a change of the table need an option in the tag:
//
//	`db:",default=null"`       the column was added, and is NULL in the rows that existed
//	`db:",default=EUR"`        the column was added with this default; it must be the last option
//	`db:"remark,alias=note"`   the column was renamed from note
//
// If you add a field to Row, the next deploy will rebuild the stored rows from the topic, because they lack that column.
//
// A value arrives unchanged, or its record is an error that names the column. The Go types are:
//
//	smallint, integer, bigint       any type of integer that holds the value
//	real, double precision          float32, float64
//	numeric, money                  *big.Rat, string, or a struct with UnmarshalText
//	date, timestamp, timestamptz    time.Time in UTC, or string, which also holds infinity
//	time, interval                  time.Duration or string
//	json, jsonb, hstore             json.RawMessage, string, or any type for encoding/json
//	bytea                           []byte
//	text, uuid, enums and others    string, or a type with UnmarshalText
//	arrays                          slices
//	NULL                            a pointer, slice or map
//
// Records can be JSON or, with the Schema Registry of the app, Avro. JSON needs its schemas for times other than timestamptz,
// and for decimals unless they are written as numbers. The transformation ExtractNewRecordState may have removed the envelope.
//
// Two more changes are errors, because the table would become wrong: a TRUNCATE, and an update for which PostgreSQL has left out a
// large column of Row.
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

// Check keeps the serde out of stores, see serde.Check.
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

// Converter is for plan.Physical.SchemaConverter.
func (f *format) Converter(r *serde.Registry) plan.SchemaConverter { return schemas.Of(r).Converter() }

// RegistryIsOptional is for plan.TopicSchema.NeedsRegistry, because JSON needs none.
func (f *format) RegistryIsOptional() {}

// Deletes implements plan.Deleter.
func (f *format) Deletes(at serde.Place, value []byte) (bool, error) {
	if at.Topic == "" {
		return false, nil
	}
	row, err := f.rowOf(at.Registry, value)
	return row == nil && err == nil, err
}
