package run

import (
	"fmt"
	"reflect"
	"time"
	"unsafe"

	"github.com/leatlog/leat/internal/plan"
)

// This file erases the type parameters of records and sinks, and field.go does the same for serdes.
//
// Go compiles generic code again for each combination of types in a user's program, after every edit. But most of the
// runtime never looks inside a key or a value: it connects operators, counts records, writes topics and applies error
// policies. That code is compiled once, and sees a *Record[K, V] as an [AnyRecord], which is the bare pointer.
//
// An interface would be safer than a bare pointer, but would cost two extra calls per record wherever typed and erased
// code meet. Instead, every erased sink, inlet and outlet carries its [RecordType], and a task compares these types
// when it connects its operators. A mismatch is a bug in package topology, and panics.
//
// That leaves one duty to each operator: it must pass an [Inlet] only records of that inlet's type. [Inlet.Handle] checks
// this, but the methods that run for every record don't.

// AnyRecord is a *Record[K, V] whose types are given by a [RecordType].
type AnyRecord unsafe.Pointer

// Envelope has the fields of a [Record] that follow its key and value, in the same order.
type Envelope struct {
	Time               time.Time
	Headers            []plan.Header
	NullKey, NullValue bool
}

// RecordType describes one Record[K, V], so that code without type parameters can find its fields.
type RecordType struct {
	// prototype is a nil *Record[K, V].
	prototype      any
	key, value     fieldType
	envelopeOffset uintptr
}

// recordTypeOf describes the records that prototype, a nil *Record[K, V], can point to.
func recordTypeOf(prototype any) *RecordType {
	record := reflect.TypeOf(prototype).Elem()
	return &RecordType{
		prototype:      prototype,
		key:            fieldTypeOf(record.Field(0)),
		value:          fieldTypeOf(record.Field(1)),
		envelopeOffset: record.Field(2).Offset,
	}
}

// Envelope returns the part of r that doesn't depend on its types.
func (t *RecordType) Envelope(r AnyRecord) *Envelope {
	return (*Envelope)(unsafe.Add(unsafe.Pointer(r), t.envelopeOffset))
}

func (t *RecordType) hasKey(r AnyRecord) bool { return !t.Envelope(r).NullKey && !t.key.isNil(r) }

func (t *RecordType) hasValue(r AnyRecord) bool { return !t.Envelope(r).NullValue && !t.value.isNil(r) }

// newRecord allocates a zero record.
func (t *RecordType) newRecord() AnyRecord {
	return AnyRecord(reflect.New(reflect.TypeOf(t.prototype).Elem()).UnsafePointer())
}

// copy assigns one record to another.
func (t *RecordType) copy(to, from AnyRecord) {
	t.key.reflect(to).Set(t.key.reflect(from))
	t.value.reflect(to).Set(t.value.reflect(from))
	*t.Envelope(to) = *t.Envelope(from)
}

// mustDescribe panics unless record is a *Record[K, V] with the right types. The pointer itself can be nil.
func (t *RecordType) mustDescribe(record any) {
	if reflect.TypeOf(record) != reflect.TypeOf(t.prototype) {
		panic(fmt.Sprintf("topology: an operator for %T was given a %T, which is a bug in Leat: report it", t.prototype, record))
	}
}

// erase converts a *Record[K, V] after checking its types. It returns nil for nil.
func (t *RecordType) erase(record any) AnyRecord {
	if record == nil {
		return nil
	}
	t.mustDescribe(record)
	return AnyRecord(reflect.ValueOf(record).UnsafePointer())
}

// fieldType locates the key or the value within a record.
type fieldType struct {
	goType   reflect.Type
	offset   uintptr
	nullable bool
}

func fieldTypeOf(f reflect.StructField) fieldType {
	return fieldType{goType: f.Type, offset: f.Offset, nullable: isNullable(f.Type)}
}

// in returns the address of the field in r.
func (f *fieldType) in(r AnyRecord) AnyField {
	return AnyField(unsafe.Add(unsafe.Pointer(r), f.offset))
}

// isNil reports whether the field's type can represent null, and does so in r.
func (f *fieldType) isNil(r AnyRecord) bool { return f.nullable && isNil(f.in(r)) }

// at returns the field with the given address as a settable value.
func (f *fieldType) at(address AnyField) reflect.Value {
	return reflect.NewAt(f.goType, unsafe.Pointer(address)).Elem()
}

// reflect returns the field in r as a settable value.
func (f *fieldType) reflect(r AnyRecord) reflect.Value { return f.at(f.in(r)) }

// copyOf returns a copy of the field in r.
func (f *fieldType) copyOf(r AnyRecord) any { return f.reflect(r).Interface() }

// isNullable reports whether a type represents null as nil, as pointers, interfaces and []byte do.
func isNullable(t reflect.Type) bool {
	return t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface || t == reflect.TypeFor[[]byte]()
}

// isNil reports whether a value of a nullable type is nil. All those types are nil exactly if their first word is.
func isNil(value AnyField) bool { return *(*unsafe.Pointer)(value) == nil }

// AnySink is a [Sink] without its type parameters.
type AnySink struct {
	Records *RecordType
	Process func(AnyRecord) error
}

// eraseSink converts a Sink[K, V]. The result calls the same function without a wrapper, which works because both
// signatures take one pointer. An AnySink is returned as it is.
func eraseSink(sink any) AnySink {
	if erased, ok := sink.(AnySink); ok {
		return erased
	}
	typed := reflect.ValueOf(sink)
	erased := AnySink{Records: recordTypeOf(reflect.Zero(typed.Type().In(0)).Interface())}
	reflect.NewAt(typed.Type(), unsafe.Pointer(&erased.Process)).Elem().Set(typed)
	return erased
}

// TypedSink restores the type parameters of a sink. It panics if they are wrong.
//
//go:noinline
func TypedSink[K, V any](sink AnySink) Sink[K, V] {
	sink.Records.mustDescribe((*Record[K, V])(nil))
	return *(*Sink[K, V])(unsafe.Pointer(&sink.Process))
}
