package avro

import (
	"cmp"
	"encoding"
	"encoding/json"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/internal/schema/exact"
)

// Options control how data is decoded into a Go type.
type Options struct {
	// Key makes decoding fail if the data sets a field that the Go type lacks. Dropping the field would merge distinct
	// keys.
	Key bool
	// Definition is the Go type's own schema, or nil. It supplements the struct tags.
	Definition *Type
	// Columns reads field names from the db struct tag instead of the avro tag. Untagged fields are matched ignoring case
	// and underscores. A nil pointer stands for NULL, not for a missing column. So if a column may be missing, its field
	// needs a default, even if the field is a pointer.
	Columns bool
	// Check, if set, is called with the encoded value of each top-level field that the Go type uses. It returns "" to
	// accept the value, or a reason such as "is not known" to reject it.
	Check func(data []byte) string
}

var (
	timeType     = reflect.TypeFor[time.Time]()
	durationType = reflect.TypeFor[time.Duration]()
	numberType   = reflect.TypeFor[json.Number]()
	ratType      = reflect.TypeFor[big.Rat]()
	bigIntType   = reflect.TypeFor[big.Int]()
	bigFloatType = reflect.TypeFor[big.Float]()
)

func isByteSlice(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
}

func isByteArray(t reflect.Type) bool {
	return t.Kind() == reflect.Array && t.Elem().Kind() == reflect.Uint8
}

// isPeriod reports whether t is a struct of months, days and milliseconds, like the Duration type in
// github.com/twmb/avro.
func isPeriod(t reflect.Type) bool {
	return t.ConvertibleTo(reflect.TypeFor[struct{ Months, Days, Milliseconds uint32 }]()) && t.Kind() == reflect.Struct
}

// IsStruct reports whether a Go type maps to an Avro record. Opaque structs such as time.Time and big.Rat don't.
func IsStruct(t reflect.Type) bool {
	t = reflection.WithoutPointers(t)
	if t.Kind() != reflect.Struct {
		return false
	}
	return t.NumField() == 0 || (slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.IsExported() && !f.Anonymous }) &&
		!(reflection.Implements[encoding.TextUnmarshaler](t) && !hasTags(t)))
}

func hasTags(t reflect.Type) bool {
	return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.Tag.Get("avro") != "" })
}

// goField is a struct field together with its parsed tag.
type goField struct {
	name   string
	tagged bool // the tag specifies a name
	index  []int
	goType reflect.Type

	aliases    []string
	standard   string
	hasDefault bool
	// omitZero makes the zero value stand for null.
	omitZero bool
	// declared holds the logical type and type aliases from the tag. It is nil if the tag specifies neither.
	declared *Type
	// unknown is an unrecognized tag option, or "".
	unknown string
}

// tagOptions matches the options in a tag. The default option must come last, because its value may contain commas.
var tagOptions = regexp.MustCompile(`default=.*|(?:\([^)]*\)|\[[^\]]*\]|[^,])+`)

// fieldsOf returns a struct's fields, including the fields of embedded structs. If several share a name, tagged
// fields take precedence, then the least deeply nested.
func (o Options) fieldsOf(t reflect.Type) []goField {
	all := o.collect(reflection.WithoutPointers(t), nil, nil)
	return slices.DeleteFunc(slices.Clone(all), func(f goField) bool {
		return slices.ContainsFunc(all, func(g goField) bool {
			winsByTag := g.tagged && !f.tagged
			winsByDepth := g.tagged == f.tagged && len(g.index) < len(f.index)
			return g.name == f.name && (winsByTag || winsByDepth)
		})
	})
}

func (o Options) collect(t reflect.Type, index []int, outer []reflect.Type) (fields []goField) {
	key := "avro"
	if o.Columns {
		key = "db"
	}
	for sf := range t.Fields() {
		name, options, _ := strings.Cut(sf.Tag.Get(key), ",")
		f := goField{name: cmp.Or(name, sf.Name), tagged: name != "", index: slices.Concat(index, sf.Index), goType: sf.Type}
		inner := reflection.WithoutPointers(sf.Type)
		inlined := name == "" && (sf.Anonymous || options == "inline")
		settable := sf.IsExported() || (sf.Anonymous && inner == sf.Type)
		switch {
		case name == "-":
		case inlined && IsStruct(inner) && settable:
			if inner != t && !slices.Contains(outer, inner) {
				fields = append(fields, o.collect(inner, f.index, append(slices.Clip(outer), t))...)
			}
		case sf.IsExported():
			for _, option := range tagOptions.FindAllString(options, -1) {
				if !o.Columns || option != "key" { // "key" is meant for sinks, which may use the same struct
					f.apply(option)
				}
			}
			fields = append(fields, f)
		}
	}
	return fields
}

func (f *goField) apply(option string) {
	name, value, _ := strings.Cut(option, "=")
	list := strings.Split(strings.Trim(value, "[]"), ",")
	declare := func() *Type {
		f.declared = cmp.Or(f.declared, new(Type))
		return f.declared
	}
	switch l := logicals[option]; {
	case name == "default":
		f.standard = value
		f.hasDefault = true
	case name == "alias":
		f.aliases = append(f.aliases, list...)
	case name == "type-alias":
		declare().aliases = append(declare().aliases, list...)
	case name == "omitzero":
		f.omitZero = true
	case strings.HasPrefix(option, "decimal("):
		_, digits, _ := strings.Cut(strings.TrimSuffix(option, ")"), ",")
		scale, _ := strconv.Atoi(strings.TrimSpace(digits)) // 0 if there is none
		declare().logical = logical{meaning: decimal, name: option, scale: scale}
	case l.meaning != plain:
		l.name = option
		declare().logical = l
	case option != "inline":
		f.unknown = option
	}
}

// fieldFor returns the record field that corresponds to the struct field f, or nil.
func (o Options) fieldFor(f goField, record *Type) *Field {
	if g := record.Field(append([]string{f.name}, f.aliases...)...); g != nil || !o.Columns || f.tagged {
		return g
	}
	return record.findField(func(g *Field) bool { return exact.SimilarNames(g.Name, f.name) })
}

// findField returns the first record field for which fits returns true, or nil.
func (t *Type) findField(fits func(*Field) bool) *Field {
	for i := range t.Fields {
		if fits(&t.Fields[i]) {
			return &t.Fields[i]
		}
	}
	return nil
}

// binding pairs a schema type t with a Go type. own is the type that the program declares in a struct tag or a
// Definition, or nil.
type binding struct {
	t, own *Type
	goType reflect.Type
}

// ofField returns the binding for a field of a struct.
func (b binding) ofField(f goField, t *Type) binding {
	if defined := b.own.Field(f.name); defined != nil {
		return binding{t, defined.Type, f.goType}
	}
	return binding{t, f.declared, f.goType}
}

// ofItems returns the binding for the items of an array or map. The items inherit the field's tag.
func (b binding) ofItems() binding {
	if b.own != nil && b.own.items != nil {
		b.own = b.own.items
	}
	return binding{b.t.items, b.own, b.goType.Elem()}
}

// narrowed returns a copy of b in which own, if it is a union, is replaced by the branch that corresponds to t.
func (b binding) narrowed() binding {
	if b.own == nil || b.own.Kind != Union || b.t.Kind == Union {
		return b
	}
	others := slices.DeleteFunc(slices.Clone(b.own.Branches), func(branch *Type) bool { return branch.Kind == Null })
	if i := slices.IndexFunc(others, func(branch *Type) bool { return branch.Label() == b.t.Label() }); i >= 0 {
		b.own = others[i]
	} else {
		b.own = nil
		if len(others) == 1 {
			b.own = others[0]
		}
	}
	return b
}

// checkUnit returns an error if the program and the schema disagree on a unit or scale. This matters for Go types
// that hold the raw value, such as a timestamp in an int64.
func (b binding) checkUnit() error {
	if b.own == nil || b.own.sameUnit(b.t.logical) {
		return nil
	}
	return errField("is a %s in the program and a %s with another unit or scale in the schema: use time.Time, time.Duration or *big.Rat, which are converted",
		b.own.logical.name, b.t.logical.name)
}

func (b binding) mismatch() error {
	isTime := b.goType == timeType || b.goType == durationType
	switch {
	case isTime && b.t.isInteger() && b.t.meaning == plain:
		return errField("is a time in Go and a plain %v without a unit in the schema: make the field an int64 and convert it, or let the producer write the unit", b.t)
	case b.t.Kind == Enum && reflect.Zero(b.goType).CanInt():
		return errField("is an enum, whose numbers can differ in each version of the schema: make the field a string")
	}
	return errField("has the type %v in Go and %v in the schema", b.goType, b.t)
}

// recordFor returns the union branch that a struct represents, or nil. It picks the record with the struct's name, or
// else the only record whose fields match. Tying the struct to one record prevents mix-ups, such as silently decoding
// a Withdrawn event into a Deposited struct.
func (o Options) recordFor(b binding, writes bool) (*Type, error) {
	goType := reflection.WithoutPointers(b.goType)
	records := slices.DeleteFunc(slices.Clone(b.t.Branches), func(t *Type) bool { return t.Kind != Record })
	narrow := func(keep func(*Type) bool) {
		if kept := slices.DeleteFunc(slices.Clone(records), func(t *Type) bool { return !keep(t) }); len(kept) > 0 {
			records = kept
		}
	}
	names := []string{goType.Name()}
	if own := (binding{t: variableDecimal, own: b.own}).narrowed().own; own != nil { // unwraps a declared ["null", T] to T
		names = append(append(names, own.Name), own.aliases...)
	}
	narrow(func(t *Type) bool { return slices.Contains(names, t.Name) })
	narrow(func(t *Type) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(shortName(name), shortName(t.Name)) })
	})
	if len(records) > 1 {
		fields := o.fieldsOf(goType)
		records = slices.DeleteFunc(records, func(t *Type) bool {
			return slices.ContainsFunc(fields, func(f goField) bool {
				return o.fieldFor(f, t) == nil && (writes || (!f.hasDefault && f.goType.Kind() != reflect.Pointer))
			})
		})
	}
	if len(records) > 1 {
		return nil, errField("can be one of several records that fit its Go type: give the type the name of one")
	}
	return cmp.Or(records...), nil
}

// fieldOf returns the nested struct field at index, allocating nil embedded pointers along the way.
func fieldOf(v reflect.Value, index []int) reflect.Value {
	for _, i := range index {
		v = pointee(v).Field(i)
	}
	return v
}

// pointee dereferences v until it is no longer a pointer, allocating values for nil pointers.
func pointee(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Pointer {
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		v = v.Elem()
	}
	return v
}

// CheckTags returns an error if a struct tag has an unknown option. Otherwise, misspelling "alias" would silently
// leave a pointer field nil.
func (o Options) CheckTags(goType reflect.Type) error {
	return o.checkFields(goType, map[reflect.Type]bool{}, func(_ reflect.Type, f goField) error {
		if f.unknown != "" {
			return errField("has the unknown option %q in its tag: remove it, or use one such as alias=NAME or default=VALUE", f.unknown)
		}
		return nil
	})
}

// CheckJSONTags returns an error if a field is decoded from Avro but omitted by encoding/json.
func (o Options) CheckJSONTags(goType reflect.Type) error {
	return o.checkFields(goType, map[reflect.Type]bool{}, func(t reflect.Type, f goField) error {
		for i := range f.index {
			if t.FieldByIndex(f.index[:i+1]).Tag.Get("json") == "-" {
				return errField("has the tag `json:\"-\"`, so JSON leaves it out: remove that tag")
			}
		}
		return nil
	})
}

// checkFields calls check for every struct field reachable from t, and stops at the first error.
func (o Options) checkFields(t reflect.Type, seen map[reflect.Type]bool, check func(reflect.Type, goField) error) error {
	if seen[t] {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return o.checkFields(t.Elem(), seen, check)
	case reflect.Struct:
		for _, f := range o.fieldsOf(t) {
			if err := cmp.Or(check(t, f), o.checkFields(f.goType, seen, check)); err != nil {
				return within(f.name, err)
			}
		}
	}
	return nil
}
