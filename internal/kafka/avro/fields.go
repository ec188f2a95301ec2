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

	"github.com/leatlog/leat/internal/kafka/exact"
)

// Options say how data gets into a Go type.
type Options struct {
	// Key makes it an error if data has a value that the Go type lacks, because different keys would become one.
	Key bool
	// Definition is the schema of the Go type, or nil. It adds to the struct tags.
	Definition *Type
	// Columns takes the names of fields from the struct tag db and not avro. A field without a name in that tag matches regardless of case
	// and underscores. A pointer only stands for NULL, so it also needs a default if its column can be missing.
	Columns bool
	// Check can refuse the data of each field of the outermost record that the Go type has. It returns a text such as "is not known",
	// or else "". It can be nil.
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

func withoutPointers(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

func isByteSlice(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
}

func isByteArray(t reflect.Type) bool {
	return t.Kind() == reflect.Array && t.Elem().Kind() == reflect.Uint8
}

// isPeriod reports whether a type is a struct of months, days and milliseconds, such as Duration of github.com/twmb/avro.
func isPeriod(t reflect.Type) bool {
	return t.ConvertibleTo(reflect.TypeFor[struct{ Months, Days, Milliseconds uint32 }]()) && t.Kind() == reflect.Struct
}

// IsStruct reports whether a Go type stands for a record. A time.Time or a big.Rat does not, because data cannot fill its fields.
func IsStruct(t reflect.Type) bool {
	t = withoutPointers(t)
	if t.Kind() != reflect.Struct {
		return false
	}
	return t.NumField() == 0 || (slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.IsExported() && !f.Anonymous }) &&
		!(implements[encoding.TextUnmarshaler](t) && !hasTags(t)))
}

func hasTags(t reflect.Type) bool {
	return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.Tag.Get("avro") != "" })
}

// goField is a field of a struct with its tag.
type goField struct {
	name   string
	tagged bool // with a name
	index  []int
	goType reflect.Type

	aliases    []string
	standard   string
	hasDefault bool
	// omitZero makes the zero value stand for null.
	omitZero bool
	// declared has the logical type and the aliases of the type that the tag gives, or is nil.
	declared *Type
	// unknown is an option that has no meaning, or "".
	unknown string
}

// tagOptions matches the options of a tag. A default is the last one, and can contain commas.
var tagOptions = regexp.MustCompile(`default=.*|(?:\([^)]*\)|\[[^\]]*\]|[^,])+`)

// fieldsOf returns the fields of a struct and of those that it embeds. Of several with the same name, one with a tag wins, and then the outermost.
func (o Options) fieldsOf(t reflect.Type) []goField {
	all := o.collect(withoutPointers(t), nil, nil)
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
		inner := withoutPointers(sf.Type)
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
				if !o.Columns || option != "key" { // that is for a sink, which can get the same struct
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

// fieldFor returns the field of a record that holds the values of f, or nil.
func (o Options) fieldFor(f goField, record *Type) *Field {
	if g := record.Field(append([]string{f.name}, f.aliases...)...); g != nil || !o.Columns || f.tagged {
		return g
	}
	return record.findField(func(g *Field) bool { return exact.SimilarNames(g.Name, f.name) })
}

// findField returns the first field of a record that fits, or nil.
func (t *Type) findField(fits func(*Field) bool) *Field {
	for i := range t.Fields {
		if fits(&t.Fields[i]) {
			return &t.Fields[i]
		}
	}
	return nil
}

// binding is a type of a schema and a Go type. own is what the program declares about the Go type in a tag or a Definition, or nil.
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

// ofItems returns the binding for the items of an array or a map. A tag applies to them.
func (b binding) ofItems() binding {
	if b.own != nil && b.own.items != nil {
		b.own = b.own.items
	}
	return binding{b.t.items, b.own, b.goType.Elem()}
}

// narrowed replaces a union in own by the branch that stands for t.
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

// checkUnit is for a Go type that holds the number of a time or the bytes of a decimal as they are.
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

// recordFor returns the branch of a union that a struct stands for, or nil. That is the record with its name, or else the only one
// whose fields fit. Data would fill the struct from almost any record, and nothing would show that it was another one.
func (o Options) recordFor(b binding, writes bool) (*Type, error) {
	goType := withoutPointers(b.goType)
	records := slices.DeleteFunc(slices.Clone(b.t.Branches), func(t *Type) bool { return t.Kind != Record })
	narrow := func(keep func(*Type) bool) {
		if kept := slices.DeleteFunc(slices.Clone(records), func(t *Type) bool { return !keep(t) }); len(kept) > 0 {
			records = kept
		}
	}
	names := []string{goType.Name()}
	if own := (binding{t: variableDecimal, own: b.own}).narrowed().own; own != nil { // the only type besides null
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

// fieldOf returns a field of a struct, and creates the embedded structs on the way to it.
func fieldOf(v reflect.Value, index []int) reflect.Value {
	for _, i := range index {
		v = pointee(v).Field(i)
	}
	return v
}

// pointee follows pointers to their value, and creates the ones that are nil.
func pointee(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Pointer {
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		v = v.Elem()
	}
	return v
}

// CheckTags returns an error for an option in a struct tag that has no meaning. With a misspelled alias, a pointer would stay nil.
func (o Options) CheckTags(goType reflect.Type) error {
	return o.checkFields(goType, map[reflect.Type]bool{}, func(_ reflect.Type, f goField) error {
		if f.unknown != "" {
			return errField("has the unknown option %q in its tag: remove it, or use one such as alias=NAME or default=VALUE", f.unknown)
		}
		return nil
	})
}

// CheckJSONTags returns an error for a field of a Go type that gets data, but that encoding/json leaves out.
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

// checkFields calls check for each field of each struct within a Go type, until it returns an error.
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
