package avro

import (
	"cmp"
	"encoding"
	"encoding/binary"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/internal/schema/exact"
)

// Encoder appends the encoding of a value to dst. from must be a pointer to the value. An Encoder is safe for
// concurrent use.
type Encoder func(dst []byte, from any) ([]byte, error)

// Encoder returns an Encoder for goType, or an error naming a field that doesn't match the schema. definition is the
// Go type's own schema, or nil.
//
// Times and durations are truncated to the schema's unit. Any other value that the schema can't represent exactly is
// an error.
func (t *Type) Encoder(goType reflect.Type, definition *Type) (Encoder, error) {
	write, err := encoders{}.of(binding{t, definition, goType})
	return func(dst []byte, from any) ([]byte, error) { return write(dst, reflect.ValueOf(from).Elem(), 0) }, err
}

// encode appends v to dst. depth bounds the recursion in case v is cyclic.
type encode func(dst []byte, v reflect.Value, depth int) ([]byte, error)

// encoders builds and caches the encode functions that make up one Encoder.
type encoders map[binding]*encoded

type encoded struct {
	write encode
	err   error
}

// nested encodes a value that may contain itself.
func (e *encoded) nested(dst []byte, v reflect.Value, depth int) ([]byte, error) {
	if e.err != nil || depth > maxDepth {
		return nil, cmp.Or(e.err, errTooDeep)
	}
	return e.write(dst, v, depth+1)
}

func (e encoders) of(b binding) (encode, error) {
	b = b.narrowed()
	known := e[b]
	if known == nil {
		known = new(encoded)
		e[b] = known
		known.write, known.err = e.create(b)
	} else if known.write == nil && known.err == nil { // recursive type
		return known.nested, nil
	}
	return known.write, known.err
}

func (e encoders) create(b binding) (encode, error) {
	t := b.t
	kind := b.goType.Kind()
	isList := (kind == reflect.Slice || kind == reflect.Array) && !isByteSlice(b.goType)
	all := Options{}.variantsOf(b)
	switch {
	case kind == reflect.Pointer || kind == reflect.Interface:
		return e.indirect(b)
	case all != nil:
		return e.variants(b, all)
	case t.needsLabels() && anyMapType.AssignableTo(b.goType):
		return e.labeled(b)
	case t.Kind == Union:
		return e.union(b)
	case t.Kind == Record && IsStruct(b.goType):
		return e.structure(b)
	case t.Kind == Record && isStringMap(b.goType):
		return e.mapAsRecord(b)
	case t.Kind == Array && isList:
		write, err := e.of(b.ofItems())
		return func(dst []byte, v reflect.Value, depth int) ([]byte, error) {
			return appendItems(dst, v.Len(), func(dst []byte, i int) ([]byte, error) { return write(dst, v.Index(i), depth) })
		}, within("*", err)
	case t.Kind == Map && isStringMap(b.goType):
		write, err := e.of(b.ofItems())
		return func(dst []byte, v reflect.Value, depth int) ([]byte, error) {
			keys := v.MapKeys()
			slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) }) // equal values need equal bytes
			return appendItems(dst, len(keys), func(dst []byte, i int) (_ []byte, err error) {
				if dst, err = stringType.appendText(dst, keys[i].String()); err != nil {
					return nil, err
				}
				return write(dst, v.MapIndex(keys[i]), depth)
			})
		}, within("*", err)
	}
	write, err := scalarEncoder(b)
	return func(dst []byte, v reflect.Value, _ int) ([]byte, error) { return write(dst, v) }, err
}

// appendNull appends a null, or returns an error if the type isn't nullable.
func (t *Type) appendNull(dst []byte) ([]byte, error) {
	if i := t.nullBranch(); i >= 0 {
		return binary.AppendVarint(dst, int64(i)), nil
	} else if t.Kind != Null {
		return nil, errField("can be nil in the Go type, but not null in the schema")
	}
	return dst, nil
}

func (e encoders) indirect(b binding) (encode, error) {
	write := dynamicEncoder(b)
	var err error
	if b.goType.Kind() == reflect.Pointer {
		write, err = e.of(binding{b.t, b.own, b.goType.Elem()})
		if err == nil && b.goType.Elem().PkgPath() != ratType.PkgPath() { // math/big types are pointers by convention, so they needn't be nullable
			_, err = b.t.appendNull(nil)
		}
	}
	return func(dst []byte, v reflect.Value, depth int) ([]byte, error) {
		if v.IsNil() {
			return b.t.appendNull(dst)
		}
		return write(dst, v.Elem(), depth)
	}, err
}

// dynamicEncoder returns the encode function for a field of type any. It dispatches on each value's dynamic type.
func dynamicEncoder(b binding) encode {
	var byType sync.Map
	return func(dst []byte, v reflect.Value, depth int) ([]byte, error) {
		found, ok := byType.Load(v.Type())
		if !ok {
			write, err := encoders{}.of(binding{b.t, b.own, v.Type()})
			found, _ = byType.LoadOrStore(v.Type(), &encoded{write, err})
		}
		return found.(*encoded).nested(dst, v, depth)
	}
}

// union returns a function that encodes a non-pointer Go type as a union. It prefers the branch that naturally
// decodes to that Go type, and falls back to the first branch that can hold the value.
func (e encoders) union(b binding) (encode, error) {
	type choice struct {
		index int
		write encode
	}
	var (
		record      *Type
		choices     []choice
		reason, err error
	)
	isStruct := IsStruct(b.goType)
	if isStruct {
		if record, err = (Options{}).recordFor(b, true); err != nil {
			return nil, err
		}
	}
	for i, branch := range b.t.Branches {
		otherRecord := isStruct && branch.Kind == Record && branch != record
		if branch.Kind == Null || otherRecord {
			continue
		}
		switch write, err := e.of(binding{branch, b.own, b.goType}); {
		case err != nil:
			reason = cmp.Or(reason, err)
		case reflection.WithoutPointers(branch.natural()) == b.goType, branch.Kind == Long && b.goType == reflect.TypeFor[int]():
			choices = slices.Insert(choices, 0, choice{i, write})
		default:
			choices = append(choices, choice{i, write})
		}
	}
	if len(choices) == 0 {
		return nil, cmp.Or(reason, b.mismatch())
	}
	isMap, nullable := b.goType.Kind() == reflect.Map, b.t.nullBranch() >= 0
	return func(dst []byte, v reflect.Value, depth int) (result []byte, reason error) {
		canBeNil := isMap || v.Kind() == reflect.Slice
		if nullable && canBeNil && v.IsNil() {
			return b.t.appendNull(dst)
		}
		for _, c := range choices {
			switch extended, err := c.write(binary.AppendVarint(dst, int64(c.index)), v, depth); {
			case err != nil:
				reason = cmp.Or(reason, err)
			case !isMap || len(choices) == 1:
				return extended, nil
			case result != nil:
				return nil, errField("is a map that fits several branches of its union: use a struct with the name of one")
			default:
				result = slices.Clone(extended) // later attempts overwrite it
			}
		}
		if result != nil {
			return result, nil
		}
		return nil, reason
	}, nil
}

func errLost(name string) error { return within(name, errField("of the Go type is not in the schema")) }

// filler returns the bytes to write for a schema field that is missing from the Go value.
func (f *Field) filler() ([]byte, error) {
	if data, ok := f.encodedDefault(); ok {
		return data, nil
	} else if f.hasDefault && f.Type.nullBranch() >= 0 { // the default is invalid
		return f.Type.appendNull(nil)
	}
	return nil, &fieldError{before: "the schema requires field ", after: ", which the Go type lacks"}
}

func (e encoders) structure(b binding) (encode, error) {
	writes := make([]encode, len(b.t.Fields))
	for _, f := range (Options{}).fieldsOf(b.goType) {
		i := slices.IndexFunc(b.t.Fields, func(g Field) bool { return g.Name == f.name })
		if i < 0 {
			return nil, errLost(f.name)
		} else if writes[i] != nil {
			return nil, within(f.name, errField("belongs to two fields of %v: rename one", b.goType))
		}
		fieldType := b.t.Fields[i].Type
		write, err := e.of(b.ofField(f, fieldType))
		if err != nil {
			return nil, within(f.name, err)
		}
		omits := f.omitZero && fieldType.nullBranch() >= 0
		writes[i] = func(dst []byte, v reflect.Value, depth int) ([]byte, error) {
			v, err := v.FieldByIndexErr(f.index)
			if err != nil { // an embedded pointer is nil
				v = reflect.Zero(f.goType)
			}
			if omits && v.IsZero() {
				return fieldType.appendNull(dst)
			}
			return write(dst, v, depth)
		}
	}
	for i, g := range b.t.Fields {
		if writes[i] == nil {
			data, err := g.filler()
			if err != nil {
				return nil, within(g.Name, err)
			}
			writes[i] = func(dst []byte, _ reflect.Value, _ int) ([]byte, error) { return append(dst, data...), nil }
		}
	}
	return func(dst []byte, v reflect.Value, depth int) (_ []byte, err error) {
		for i, write := range writes {
			if dst, err = write(dst, v, depth); err != nil {
				return nil, within(b.t.Fields[i].Name, err)
			}
		}
		return dst, nil
	}, nil
}

func (e encoders) mapAsRecord(b binding) (encode, error) {
	writes := make([]encode, len(b.t.Fields))
	for i, g := range b.t.Fields {
		var err error
		writes[i], err = e.of(binding{g.Type, nil, b.goType.Elem()})
		if err != nil {
			return nil, within(g.Name, err)
		}
	}
	return func(dst []byte, v reflect.Value, depth int) (_ []byte, err error) {
		for _, key := range v.MapKeys() {
			if b.t.Field(key.String()) == nil {
				return nil, errLost(key.String())
			}
		}
		for i, g := range b.t.Fields {
			var filler []byte
			if value := v.MapIndex(reflect.ValueOf(g.Name).Convert(b.goType.Key())); value.IsValid() {
				dst, err = writes[i](dst, value, depth)
			} else {
				filler, err = g.filler()
			}
			dst = append(dst, filler...)
			if err != nil {
				return nil, within(g.Name, err)
			}
		}
		return dst, nil
	}, nil
}

// pointerTo returns a pointer to v, or to a copy if v isn't addressable, so that methods with pointer receivers can
// be called.
func pointerTo(v reflect.Value) reflect.Value { return reflection.Addressable(v).Addr() }

// scalarEncoder returns a function that encodes a scalar Go type, or an error if the type doesn't match the schema.
func scalarEncoder(b binding) (func(dst []byte, v reflect.Value) ([]byte, error), error) {
	t := b.t
	zero := reflect.Zero(b.goType)
	number := t.meaning == decimal || t.isInteger() || t.isFloat()
	holdsRational := t.meaning == decimal || (t.isInteger() && t.unit == 0) || t.Kind == String
	structAsText := zero.Kind() == reflect.Struct && (t.isInteger() || t.hasText())
	fitsTextForm := t.Kind == String || t.Kind == Enum || structAsText
	switch {
	case b.goType == timeType && (t.isTime() || t.Kind == String):
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			return b.appendTime(dst, *pointerTo(v).Interface().(*time.Time))
		}, nil
	case b.goType == durationType && t.isDuration() && t.isInteger():
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			n, err := t.unitsOfDuration(time.Duration(v.Int()))
			if err != nil {
				return nil, err
			}
			return t.appendInteger(dst, n)
		}, nil
	case b.goType == timeType || b.goType == durationType:
	case b.goType == ratType && holdsRational:
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			rat := pointerTo(v).Interface().(*big.Rat)
			digits, ends := rat.FloatPrec()
			if !ends {
				return nil, errField("is %.100s, which has no finite decimal form: round it", rat.String())
			}
			return t.appendText(dst, rat.FloatString(digits))
		}, nil
	case t.isBytes() && (isByteArray(b.goType) || isByteSlice(b.goType)):
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			return t.appendRaw(dst, pointerTo(v).Elem().Bytes())
		}, b.checkUnit()
	case reflection.Implements[encoding.TextMarshaler](b.goType) && fitsTextForm:
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			text, err := pointerTo(v).Interface().(encoding.TextMarshaler).MarshalText()
			if err != nil {
				return nil, errField("cannot be marshaled as text: %v", err)
			}
			return t.appendText(dst, string(text))
		}, nil
	case b.goType == numberType && number:
		return func(dst []byte, v reflect.Value) ([]byte, error) { return t.appendNumber(dst, v.String()) }, nil
	case zero.Kind() == reflect.String && t.hasText():
		return func(dst []byte, v reflect.Value) ([]byte, error) { return t.appendText(dst, v.String()) }, nil
	case zero.Kind() == reflect.String && t.isBytes():
		return func(dst []byte, v reflect.Value) ([]byte, error) { return t.appendRaw(dst, []byte(v.String())) }, nil
	case t.Kind == String && isByteSlice(b.goType):
		return func(dst []byte, v reflect.Value) ([]byte, error) { return t.appendRaw(dst, v.Bytes()) }, nil
	case t.meaning == uuid && isByteArray(b.goType) && zero.Len() == 16:
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			return appendBytes(dst, uuidText(pointerTo(v).Elem().Bytes())), nil
		}, nil
	case t.meaning == period && isPeriod(b.goType):
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			return binary.Append(dst, binary.LittleEndian, v.Interface())
		}, nil
	case t.Kind == Boolean && zero.Kind() == reflect.Bool:
		return func(dst []byte, v reflect.Value) ([]byte, error) { return appendBool(dst, v.Bool()), nil }, nil
	case number && zero.CanInt():
		return func(dst []byte, v reflect.Value) ([]byte, error) { return t.appendInteger(dst, v.Int()) }, b.checkUnit()
	case number && zero.CanUint():
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			return t.appendNumber(dst, strconv.FormatUint(v.Uint(), 10))
		}, b.checkUnit()
	case t.meaning == decimal && zero.CanFloat():
		return func(dst []byte, v reflect.Value) ([]byte, error) {
			return t.appendDecimal(dst, strconv.FormatFloat(v.Float(), 'f', -1, b.goType.Bits()))
		}, nil
	case t.isFloat() && zero.CanFloat():
		return func(dst []byte, v reflect.Value) ([]byte, error) { return t.appendFloat(dst, v.Float()) }, nil
	}
	return nil, b.mismatch()
}

// appendTime appends a time. It drops the time of day only if the program has declared the field as a date.
func (b binding) appendTime(dst []byte, at time.Time) ([]byte, error) {
	t := b.t
	hour, minute, second := at.Clock()
	declaredAsDate := b.own != nil && b.own.meaning == date
	if t.meaning == date && hour+minute+second+at.Nanosecond() > 0 && !declaredAsDate {
		return nil, errField("is a date in the schema, and %v has a time of day: add date to the tag of the field to drop it", at)
	}
	if t.Kind == String && t.meaning == date {
		return appendBytes(dst, at.Format(time.DateOnly)+"Z"), nil
	} else if t.Kind == String {
		return appendBytes(dst, exact.ForRFC3339(at).Format(time.RFC3339Nano)), nil
	}
	n, err := t.unitsOf(at)
	if err != nil {
		return nil, err
	}
	return t.appendInteger(dst, n)
}
