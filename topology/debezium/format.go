package debezium

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/schema/avro"
	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// format decodes a table's keys or rows. Whichever converter Debezium used, records are first translated to Avro
// data. See package avro.
type format struct {
	name    string
	goType  reflect.Type
	options avro.Options

	// types caches the Avro types for JSON records. The cache key is the schema text, or the member names if there is no
	// schema.
	types    cache[string, *avro.Type]
	decoders cache[*avro.Type, avro.Decoder]
}

func newFormat(goType reflect.Type, key bool) *format {
	f := &format{name: "debezium(" + goType.String() + ")", goType: goType, options: avro.Options{Columns: true, Key: key}}
	if !key {
		f.options.Check = checkAvailable
	}
	return f
}

// record is Avro data together with its type. It holds a key, a row, or the envelope in which Debezium wraps a change.
type record struct {
	*avro.Type
	data []byte
}

func (r *record) part(name string) (part record, err error) {
	part.Type, part.data, err = r.Part(r.data, name)
	return part, err
}

// decode decodes src into the given target, which is a *K for keys and a **Row for rows.
func (f *format) decode(registry *serde.Registry, src []byte, to any) error {
	read := f.keyOf
	goType := f.goType
	if !f.options.Key {
		read = f.rowOf
		goType = reflect.PointerTo(goType)
	}
	r, err := read(registry, src)
	if err == nil && r != nil {
		decode, _ := f.decoders.get(r.Type, func() (avro.Decoder, error) { return r.Decoder(goType, f.options), nil })
		err = decode(r.data, to)
	}
	if err != nil && !errors.Is(err, plan.ErrTemporary) && !errors.Is(err, serde.ErrFormat) {
		return fmt.Errorf("%w: %.500w", serde.ErrFormat, err)
	}
	return err
}

// keyOf parses a key. If the Go type isn't a struct, it returns just the key's single column.
func (f *format) keyOf(registry *serde.Registry, src []byte) (*record, error) {
	key, err := f.open(registry, src)
	switch {
	case err != nil:
		return nil, err
	case key == nil:
		return nil, errors.New("the key is empty: give the table a primary key")
	case avro.IsStruct(f.goType) || key.Kind != avro.Record:
		return key, nil
	case len(key.Fields) != 1:
		return nil, fmt.Errorf("the primary key has %d columns: make its type a struct with a field for each", len(key.Fields))
	}
	column, err := key.part(key.Fields[0].Name)
	return &column, err
}

// rowOf returns the row after a change, or nil for a delete.
func (f *format) rowOf(registry *serde.Registry, src []byte) (*record, error) {
	change, err := f.open(registry, src)
	if err != nil || change == nil {
		return nil, err
	}
	if !change.isEnvelope() {
		if change.Field(deletedField) == nil {
			return change, nil
		}
		if deleted, err := change.text(deletedField); err != nil || deleted == "true" {
			return nil, err
		}
		return change, nil
	}
	op, err := change.text("op")
	if err != nil {
		return nil, err
	}
	if hasRow, err := checkOperation(op); !hasRow {
		return nil, err
	}
	after, err := change.part("after")
	if err == nil && after.Kind != avro.Record {
		return nil, errNoRow
	}
	return &after, err
}

// text returns a field that is a string or a boolean.
func (r *record) text(name string) (string, error) {
	part, err := r.part(name)
	if err != nil {
		return "", err
	}
	text, err := part.ToJSON(part.data)
	return strings.Trim(string(text), `"`), err
}

// deletedField is the field that Debezium's ExtractNewRecordState transformation can add to mark a deleted row.
const deletedField = "__deleted"

var errNoRow = errors.New(`the change has no row in its field "after"`)

// isEnvelope reports whether r is a change envelope rather than a bare row. An audit table may have columns with the
// same names as an envelope's fields, but its "source" column isn't a record.
func (r *record) isEnvelope() bool {
	source := r.Field("source")
	isRecord := func(t *avro.Type) bool { return t.Kind == avro.Record }
	hasFields := r.Field("op") != nil && r.Field("after") != nil && source != nil
	return hasFields && (isRecord(source.Type) || slices.ContainsFunc(source.Type.Branches, isRecord))
}

// checkOperation reports whether the row still exists after an operation. It fails for operations that don't apply to
// a single row.
func checkOperation(op string) (hasRow bool, err error) {
	switch op {
	case "c", "u", "r":
		return true, nil
	case "d":
		return false, nil
	case "t":
		return false, errors.New("the table was truncated, and Debezium does not say which rows it had: " +
			"reset the app and let Debezium take a new snapshot into an empty topic, and use DELETE in the future")
	}
	return false, fmt.Errorf("the operation %.20q is not a change of a row", op)
}

// open parses a key or value. It returns nil if the data represents no row.
func (f *format) open(registry *serde.Registry, src []byte) (*record, error) {
	if len(src) > 0 && src[0] > 1 {
		return f.openJSON(src)
	}
	t, data, err := schemas.Of(registry).Read(src)
	if errors.Is(err, plan.ErrNoRegistry) { // the record is not at fault, so no policy may drop it
		return nil, fmt.Errorf("%w: the record is Avro, and %w", plan.ErrTemporary, err)
	} else if err != nil {
		return nil, err
	} else if t.Avro == nil {
		return nil, fmt.Errorf("the record has a schema in %v: use Kafka Connect's JsonConverter or a converter for Avro", t.Format)
	} else if t.Avro.Kind == avro.Null {
		return nil, nil
	}
	return &record{t.Avro, data}, nil
}

type members = map[string]jsontext.Value

func (f *format) openJSON(src []byte) (*record, error) {
	var top members
	if err := jsonv2.Unmarshal(src, &top); err != nil || top == nil {
		return nil, err
	}
	schema, payload := top["schema"], top["payload"]
	hasSchemaWrapper := len(top) == 2 && payload != nil && (schema.Kind() == '{' || schema.Kind() == 'n')
	switch {
	case !hasSchemaWrapper:
		return f.openWithoutSchema(src, top)
	case payload.Kind() == 'n':
		return nil, nil
	}
	t, err := f.types.get(string(schema), func() (*avro.Type, error) { return avro.ParseConnect(schema) })
	if err != nil {
		return nil, err
	}
	data, err := t.FromConnect(payload)
	return &record{t, data}, err
}

// openWithoutSchema parses schemaless JSON, inferring a schema from the Go type. That type describes only the row, so
// the envelope is removed first.
func (f *format) openWithoutSchema(text []byte, top members) (*record, error) {
	if !f.options.Key && top["op"] != nil && top["after"] != nil && top["source"].Kind() == '{' { // see record.isEnvelope
		if hasRow, err := checkOperation(strings.Trim(string(top["op"]), `"`)); !hasRow {
			return nil, err
		}
		text, top = top["after"], nil
		if jsonv2.Unmarshal(text, &top) != nil || top == nil {
			return nil, errNoRow
		}
	} else if strings.Trim(string(top[deletedField]), `"`) == "true" {
		return nil, nil
	}
	names := slices.Sorted(maps.Keys(top))
	t, _ := f.types.get(fmt.Sprintf("%q", names), func() (*avro.Type, error) { return avro.ConnectTypeFor(f.goType, names, f.options), nil })
	data, err := t.FromConnect(text)
	return &record{t, data}, err
}

// PostgreSQL stores large values out of line, and omits them from its log if an update didn't change them. Debezium
// then writes a placeholder. placeholders lists the forms it can take in Avro data: a string or bytes, base64 or hex
// text, a UUID, and an array of integers.
var placeholders = func() [][]byte {
	text := []byte("__debezium_unavailable_value")
	all := [][]byte{text, base64.RawStdEncoding.AppendEncode(nil, text), hex.AppendEncode(nil, text), []byte("b68a35a7-17ad-35b3-af2a-ae46edb4545a")}
	for branch := int64(-1); branch < maxBranches; branch++ { // an item can be in any branch of a union, or in no union
		var integers []byte
		for _, c := range text {
			if branch >= 0 {
				integers = binary.AppendVarint(integers, branch)
			}
			integers = binary.AppendVarint(integers, int64(c))
		}
		all = append(all, integers)
	}
	return all
}()

// maxBranches is an upper bound on the branches in any union that a converter or avro.ConnectTypeFor produces.
const maxBranches = 8

func checkAvailable(column []byte) string {
	const longest = 100 // a longer value is real data, even if it contains the placeholder
	if len(column) > longest || !slices.ContainsFunc(placeholders, func(p []byte) bool { return bytes.Contains(column, p) }) {
		return ""
	}
	return "is a large value that PostgreSQL has left out of an update: run ALTER TABLE ... REPLICA IDENTITY FULL, skip this record, and update the row again"
}

// cache holds values derived from schemas. Its size is limited, because producers control how many schemas there are.
// It is safe for concurrent use.
type cache[K comparable, V any] struct {
	mu      sync.RWMutex
	entries map[K]V
}

const maxEntries = 64

func (c *cache[K, V]) get(key K, create func() (V, error)) (V, error) {
	c.mu.RLock()
	v, found := c.entries[key]
	c.mu.RUnlock()
	if found {
		return v, nil
	}
	v, err := create()
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.entries == nil || len(c.entries) >= maxEntries {
			c.entries = map[K]V{}
		}
		c.entries[key] = v
	}
	return v, err
}
