package avro

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/binary"
	"encoding/json"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/internal/schema/exact"
)

// Decoder decodes data into to, which must point to a zero value. The result shares no memory with data. A Decoder is
// safe for concurrent use.
type Decoder func(data []byte, to any) error

// Decoder returns a Decoder for goType. If part of the schema doesn't match goType, decoding fails only for data that
// uses that part.
func (t *Type) Decoder(goType reflect.Type, o Options) Decoder {
	read := (&decoders{Options: o, root: t, known: map[binding]*decode{}}).of(binding{t, o.Definition, goType})
	return func(data []byte, to any) error {
		r := newReader(data)
		read(r, reflect.ValueOf(to).Elem())
		return r.close()
	}
}

// Lacks returns the name of a field, at any depth of goType, that is missing from the schema. It returns "" if there
// is none.
func (t *Type) Lacks(goType reflect.Type) string {
	d := &decoders{known: map[binding]*decode{}}
	d.of(binding{t, nil, goType})
	return d.lacked
}

// decode reads one value into v, which must hold its zero value.
type decode func(r *reader, v reflect.Value)

// decoders builds and caches the decode functions that make up one Decoder.
type decoders struct {
	Options
	root   *Type
	known  map[binding]*decode
	lacked string
}

func refusal(err error) decode { return func(r *reader, _ reflect.Value) { r.fail(err) } }

func (d *decoders) of(b binding) decode {
	b = b.narrowed()
	known := d.known[b]
	if known == nil {
		known = new(decode)
		d.known[b] = known
		*known = d.create(b)
	} else if *known == nil { // recursive type
		return func(r *reader, v reflect.Value) { (*known)(r, v) }
	}
	return *known
}

func (d *decoders) create(b binding) decode {
	t := b.t
	kind := b.goType.Kind()
	switch {
	case t.Kind == Union:
		return d.union(b)
	case t.Kind == Null && reflection.HoldsNull(kind):
		return func(*reader, reflect.Value) {}
	case t.Kind == Null && d.Key:
		return refusal(errField("of the key is null, which would become the same key as a zero: make it a pointer"))
	case t.Kind == Null:
		return refusal(errField("is null, which a %v cannot hold: make it a pointer", b.goType))
	case kind == reflect.Pointer:
		read := d.of(binding{t, b.own, b.goType.Elem()})
		return func(r *reader, v reflect.Value) {
			v.Set(r.newValue(b.goType.Elem()))
			read(r, v.Elem())
		}
	case kind == reflect.Interface && b.goType.NumMethod() == 0:
		natural := t.natural()
		read := d.of(binding{t, b.own, natural})
		return func(r *reader, v reflect.Value) {
			value := r.newValue(natural).Elem()
			read(r, value)
			v.Set(value)
		}
	case d.Columns && t.Kind == String && t.meaning == plain && b.goType == reflect.TypeFor[[]byte]():
		return refusal(errField("is a string that may hold bytes in base64 or hex: make the field a string, or remove binary.handling.mode from the connector"))
	case t.Kind == Record && IsStruct(b.goType):
		if all := d.variantsOf(b); all != nil {
			return d.variant(b, all, t)
		}
		return d.structure(b)
	case t.Kind == Record && isStringMap(b.goType):
		return d.recordAsMap(b)
	case t.Kind == Array && (kind == reflect.Slice || kind == reflect.Array):
		return d.array(b)
	case t.Kind == Map && isStringMap(b.goType):
		read := d.of(b.ofItems())
		return func(r *reader, v reflect.Value) {
			v.Set(r.makeMap(b.goType))
			r.items(func() { readEntry(r, v, string(r.bytes(stringType)), read) })
		}
	}
	if read := scalar(b); read != nil {
		return read
	}
	return refusal(b.mismatch())
}

func isStringMap(t reflect.Type) bool {
	return t.Kind() == reflect.Map && t.Key().Kind() == reflect.String
}

// natural returns the Go type that values of t are decoded to when the destination has type any.
func (t *Type) natural() reflect.Type {
	var v any
	switch {
	case t.meaning == decimal:
		v = new(big.Rat)
	case t.isTime():
		v = time.Time{}
	case t.isDuration():
		v = time.Duration(0)
	case t.hasText():
		v = ""
	default:
		v = naturals[t.Kind]
	}
	return reflect.TypeOf(v)
}

var naturals = [Union + 1]any{
	Boolean: false, Int: int32(0), Long: int64(0), Float: float32(0), Double: 0.0, Bytes: []byte{}, Fixed: []byte{},
	Record: map[string]any{}, Map: map[string]any{}, Array: []any{},
}

func (d *decoders) union(b binding) decode {
	var (
		record *Type
		err    error
	)
	isStruct := IsStruct(b.goType)
	if isStruct {
		record, err = d.recordFor(b, false)
	}
	all := d.variantsOf(b)
	target := reflection.WithoutPointers(b.goType)
	needsLabels := (target.Kind() == reflect.Interface || isStringMap(target)) && b.t.needsLabels()
	reads := make([]decode, len(b.t.Branches))
	for i, branch := range b.t.Branches {
		switch {
		case all != nil && branch.Kind != Null:
			reads[i] = d.variant(b, all, branch)
		case needsLabels && branch.takesLabel():
			reads[i] = d.labeled(b, branch)
		case isStruct && branch.Kind == Record && branch != record:
			reads[i] = refusal(cmp.Or(err, errField("is a %.100q, and its Go type is for another record of the union: use a struct with a pointer for each", branch.Name)))
		default:
			reads[i] = d.of(binding{branch, b.own, b.goType})
		}
	}
	return func(r *reader, v reflect.Value) {
		if i := r.index(len(reads)); i >= 0 {
			reads[i](r, v)
		}
	}
}

func (d *decoders) array(b binding) decode {
	read := d.of(b.ofItems())
	zero := reflect.Zero(b.goType)
	if b.goType.Kind() == reflect.Slice {
		zero = reflect.MakeSlice(b.goType, 0, 0)
	}
	return func(r *reader, v reflect.Value) {
		n := 0
		v.Set(zero)
		r.items(func() {
			n++
			if v.Kind() == reflect.Slice {
				if n > v.Cap() {
					r.allocate(2 * uintptr(n) * b.goType.Elem().Size())
					if r.err != nil {
						return
					}
					v.Grow(n)
				}
				v.SetLen(n)
			}
			if n <= v.Len() {
				read(r, v.Index(n-1))
			} else {
				r.skip(b.t.items)
			}
		})
		if n != v.Len() {
			r.fail(errField("has %d items, and its Go type has %d", n, v.Len()))
		}
	}
}

func readEntry(r *reader, to reflect.Value, key string, read decode) {
	// Charge the map's estimated growth to the memory budget. A Go map starts with eight slots, and doubling from there
	// allocates about four slots per entry.
	slot := to.Type().Key().Size() + to.Type().Elem().Size()
	if to.Len() == 0 {
		r.allocate(8 * slot)
	} else if to.Len() >= 8 {
		r.allocate(4 * slot)
	}
	value := r.newValue(to.Type().Elem()).Elem()
	read(r, value)
	to.SetMapIndex(reflect.ValueOf(key).Convert(to.Type().Key()), value)
}

func (d *decoders) recordAsMap(b binding) decode {
	var reads []decode
	for _, f := range b.t.Fields {
		reads = append(reads, d.of(binding{f.Type, nil, b.goType.Elem()}))
	}
	return func(r *reader, v reflect.Value) {
		v.Set(r.makeMap(b.goType))
		r.fields(b.t, func(i int) { readEntry(r, v, b.t.Fields[i].Name, reads[i]) })
	}
}

// structure returns a function that decodes a record into a struct. Each field's decode function is passed the whole
// struct.
func (d *decoders) structure(b binding) decode {
	byField := map[*Field]decode{}
	var missing []decode
	fields := d.fieldsOf(b.goType)
	used := map[*Field]bool{}
	for i, f := range fields {
		if defined := b.own.Field(f.name); defined != nil {
			fields[i].aliases = slices.Concat(f.aliases, defined.aliases)
		}
		used[d.fieldFor(fields[i], b.t)] = true
	}
	for _, f := range fields {
		g := d.fieldFor(f, b.t)
		if g == nil { // the producer may have renamed the field and kept the old name as an alias
			g = b.t.findField(func(g *Field) bool { return !used[g] && slices.Contains(g.aliases, f.name) })
		}
		var similar *Field
		if g == nil || g.Name != f.name {
			d.lacked = cmp.Or(d.lacked, f.name)
			similar = b.t.findField(func(other *Field) bool { return other != g && !used[other] && exact.SimilarNames(other.Name, f.name) })
		}
		switch {
		case similar != nil:
			missing = append(missing, refusal(within(f.name, errField("is not in the schema, but %.100q is: "+
				"put the right name into its tag, or add a field for that one too", similar.Name))))
		case g == nil:
			missing = append(missing, d.missing(f, b.own.Field(f.name)))
		case byField[g] != nil:
			return refusal(within(g.Name, errField("belongs to two fields of %v: rename one", b.goType)))
		default:
			byField[g] = d.field(b, f, g)
		}
	}
	reads := make([]decode, len(b.t.Fields))
	for i := range b.t.Fields {
		reads[i] = byField[&b.t.Fields[i]]
		if reads[i] == nil {
			reads[i] = d.extra(&b.t.Fields[i])
		}
	}
	return func(r *reader, v reflect.Value) {
		for _, fill := range missing {
			fill(r, v)
		}
		r.fields(b.t, func(i int) { reads[i](r, v) })
	}
}

func (d *decoders) field(record binding, f goField, g *Field) decode {
	read := d.of(record.ofField(f, g.Type))
	check := d.Check
	var null []byte
	if i := g.Type.nullBranch(); i >= 0 && f.omitZero && !d.Key {
		null = binary.AppendVarint(nil, int64(i))
	}
	if record.t != d.root {
		check = nil
	}
	return func(r *reader, v reflect.Value) {
		if check != nil {
			before := r.data
			if reason := check(r.raw(g.Type)); reason != "" {
				r.fail(errField("%s", reason))
			}
			r.data = before
		}
		if null != nil && bytes.HasPrefix(r.data, null) {
			r.long()
		} else {
			read(r, fieldOf(v, f.index))
		}
	}
}

// extra returns a function that skips a record field with no counterpart in the struct. Skipping part of a key could
// merge distinct keys, so in a key the function fails unless the field holds its default (or null, if it has none).
func (d *decoders) extra(g *Field) decode {
	if !d.Key {
		return func(r *reader, _ reflect.Value) { r.skip(g.Type) }
	}
	standard, allowed := g.encodedDefault()
	if i := g.Type.nullBranch(); !allowed && i >= 0 {
		standard = binary.AppendVarint(nil, int64(i))
		allowed = true
	}
	return func(r *reader, _ reflect.Value) {
		if data := r.raw(g.Type); !allowed || !bytes.Equal(data, standard) {
			r.fail(&fieldError{before: "the key has a value in field ", after: ", which the Go type lacks, so different keys would become one: add the field"})
		}
	}
}

// missing returns a function that fills in a struct field with no counterpart in the record. defined is the field's
// entry in Options.Definition, or nil.
func (d *decoders) missing(f goField, defined *Field) decode {
	if (defined == nil || !defined.hasDefault) && f.hasDefault {
		defined = d.defaultField(f)
	}
	switch {
	case defined != nil && defined.hasDefault:
	case d.Columns:
		return refusal(&fieldError{[]string{f.name}, "the row has no column for field ", ": check the name. If the column was added later, " +
			"give the field a tag such as `db:\",default=null\"`, and if it was renamed, one such as `db:\"new,alias=old\"`"})
	case f.goType.Kind() == reflect.Pointer:
		return func(*reader, reflect.Value) {}
	default:
		return refusal(&fieldError{[]string{f.name}, "its schema lacks field ", ": check the name, make the field a pointer, or give it a default"})
	}
	data, _ := defined.encodedDefault() // can't fail: a Definition was validated, and tag defaults accept any JSON
	read := d.of(binding{defined.Type, nil, f.goType})
	return func(r *reader, v reflect.Value) {
		standard := newReader(data)
		standard.memory = r.memory
		read(standard, fieldOf(v, f.index))
		r.memory = standard.memory
		if err := standard.close(); err != nil {
			r.fail(within(f.name, errField("has a default that does not fit: %v", err)))
		}
	}
}

// defaultField returns a Field whose default comes from f's struct tag. The default is written as JSON, except that
// strings don't need quotes.
func (o Options) defaultField(f goField) *Field {
	goType := reflection.WithoutPointers(f.goType)
	g := &Field{Type: guess(goType, 0), hasDefault: true}
	for _, branch := range g.Type.Branches {
		isTime := goType == timeType || goType == durationType
		switch {
		case branch.meaning == unsureDecimal:
			branch.logical = logical{}
		case branch.Kind == Long && isTime && f.declared != nil:
			branch.logical = f.declared.logical
		case branch.Kind == Long && goType == timeType:
			branch.logical = logicals["timestamp-millis"]
		case branch.Kind == Long && goType == durationType:
			branch.logical = logicals["time-millis"]
		}
	}
	if isStringMap(goType) {
		g.Type.Branches = []*Type{nullType, {Kind: Map, items: guess(goType.Elem(), 0)}}
	}
	g.standard, _ = exact.JSONTree([]byte(f.standard)) // invalid JSON is handled below
	_, quoted := g.standard.(string)
	isNull := f.standard == "null" && (goType != f.goType || o.Columns)
	isBareText := (goType.Kind() == reflect.String || isByteSlice(goType)) && !quoted && !isNull
	if !json.Valid([]byte(f.standard)) || isBareText {
		g.standard = f.standard
	}
	return g
}

// scalar returns the decode function for a scalar Go type, or nil if the type doesn't match the schema.
func scalar(b binding) decode {
	t := b.t
	zero := reflect.Zero(b.goType)
	number := t.meaning == decimal || t.isInteger() || t.isFloat()
	structAsText := zero.Kind() == reflect.Struct && (number || t.hasText())
	fitsTextForm := t.Kind == String || t.Kind == Enum || structAsText
	isPlainText := t.Kind == String || (t.isBytes() && t.meaning == plain)
	isPlainNumber := number && t.unit == 0
	goNumber := zero.CanInt() || zero.CanUint() || zero.CanFloat()
	switch {
	case b.goType == timeType:
		return timeDecoder(t)
	case b.goType == durationType:
		return durationDecoder(t)
	case b.goType == bigFloatType:
		return refusal(errField("is a big.Float, which would round the number: make it a *big.Rat"))
	case b.goType == bigIntType && t.Kind == String: // big.Int's UnmarshalText would parse "010" as octal
		return textDecoder(b, func(text string, v reflect.Value) error {
			if _, ok := v.Addr().Interface().(*big.Int).SetString(text, 10); !ok {
				return strconv.ErrSyntax
			}
			return nil
		})
	case t.isBytes() && (isByteArray(b.goType) || isByteSlice(b.goType)):
		return bytesDecoder(b)
	case reflection.Implements[encoding.TextUnmarshaler](b.goType) && fitsTextForm:
		return textDecoder(b, func(text string, v reflect.Value) error {
			return v.Addr().Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text))
		})
	case zero.Kind() == reflect.String && isPlainText && b.goType != numberType:
		return func(r *reader, v reflect.Value) { v.SetString(string(r.bytes(t))) }
	case b.goType == numberType && (isPlainNumber || t.Kind == String):
		return textDecoder(b, setJSON)
	case zero.Kind() == reflect.String && t.hasText() && b.goType != numberType:
		return textDecoder(b, func(text string, v reflect.Value) error { v.SetString(text); return nil })
	case t.Kind == String && isByteSlice(b.goType):
		return bytesDecoder(b)
	case t.meaning == embeddedJSON:
		return textDecoder(b, setJSON)
	case t.meaning == uuid && isByteArray(b.goType) && zero.Len() == 16:
		return textDecoder(b, func(text string, v reflect.Value) error {
			_, err := (&Type{Kind: Fixed, size: 16, logical: t.logical}).appendText(v.Bytes()[:0], text)
			return err
		})
	case t.meaning == period && isPeriod(b.goType):
		return func(r *reader, v reflect.Value) {
			_, _ = binary.Decode(r.bytes(t), binary.LittleEndian, v.Addr().Interface()) // can only fail on a short read, which r records
		}
	case t.Kind == Boolean && zero.Kind() == reflect.Bool:
		return func(r *reader, v reflect.Value) { v.SetBool(r.boolean()) }
	case number && goNumber:
		return numberDecoder(b)
	}
	return nil
}

func setJSON(text string, v reflect.Value) error {
	return exact.UnmarshalJSON([]byte(text), v.Addr().Interface())
}

func textDecoder(b binding, set func(text string, v reflect.Value) error) decode {
	return func(r *reader, v reflect.Value) {
		text, usual := r.text(b.t)
		if b.t.meaning == decimal { // a large scale makes a long text, which is copied several times while it is parsed
			r.allocate(8 * uintptr(len(text)))
		}
		if own := b.own; own != nil && own.Kind == Enum && !slices.Contains(own.symbols, text) {
			if own.otherSymbol == "" {
				r.fail(errField("is %.100q, which is not a symbol in the Definition", text))
			}
			text = own.otherSymbol
		}
		if !usual {
			r.fail(errField("is the %v %s, which has no standard text form: make the field an int64", b.t, text))
		} else if r.err != nil {
			return
		} else if err := set(text, v); err != nil {
			r.fail(errField("is %.100q, which does not fit a %v: %.200v", text, b.goType, err))
		}
	}
}

func bytesDecoder(b binding) decode {
	if err := b.checkUnit(); err != nil {
		return refusal(err)
	}
	return func(r *reader, v reflect.Value) {
		switch data := r.bytes(b.t); {
		case v.Kind() == reflect.Slice:
			v.SetBytes(append([]byte{}, data...))
		case v.Len() != len(data):
			r.fail(errField("has %d bytes, and its Go type has %d", len(data), v.Len()))
		default:
			copy(v.Bytes(), data)
		}
	}
}

func timeDecoder(t *Type) decode {
	if !t.isTime() && t.Kind != String {
		return nil
	}
	return func(r *reader, v reflect.Value) {
		to := v.Addr().Interface().(*time.Time)
		if t.Kind == String {
			var err error
			*to, err = t.parseAnyTime(string(r.bytes(t)))
			r.fail(err)
		} else if n := r.integer(t); t.infinity(n) != "" {
			r.fail(errInfinite(t.infinity(n)))
		} else {
			*to = t.timeOf(n)
		}
	}
}

func durationDecoder(t *Type) decode {
	if !t.isDuration() {
		return nil
	}
	return func(r *reader, v reflect.Value) {
		var (
			d    time.Duration
			fits bool
		)
		if t.Kind == String {
			d, fits = exact.ParseClock(string(r.bytes(t)))
		} else {
			d, fits = t.durationOf(r.integer(t))
		}
		v.SetInt(int64(d))
		if !fits {
			r.fail(errField("has a value that a time.Duration cannot hold"))
		}
	}
}

func numberDecoder(b binding) decode {
	t := b.t
	lost := func(value any) error {
		return errField("is %.100v, which a %v cannot hold exactly: give the field another type", value, b.goType)
	}
	switch {
	case t.meaning == decimal:
		return func(r *reader, v reflect.Value) {
			if text := r.decimal(t); r.err == nil && !setDecimal(v, text) {
				r.fail(lost(text))
			}
		}
	case t.isFloat():
		return func(r *reader, v reflect.Value) {
			if f := r.float(t); !setFloat(v, f) {
				r.fail(lost(strconv.FormatFloat(f, 'g', -1, 64)))
			}
		}
	case b.checkUnit() != nil:
		return refusal(b.checkUnit())
	}
	return func(r *reader, v reflect.Value) {
		if n := r.integer(t); !setInteger(v, n) {
			r.fail(lost(strconv.FormatInt(n, 10)))
		}
	}
}

// setInteger, setFloat and setDecimal store a number in v, which can have any numeric type. They report whether v
// represents the number exactly.
func setInteger(v reflect.Value, n int64) bool {
	switch {
	case v.CanInt():
		v.SetInt(n)
		return v.Int() == n
	case v.CanUint():
		v.SetUint(uint64(n))
		return n >= 0 && v.Uint() == uint64(n)
	}
	v.SetFloat(float64(n))
	back, whole := wholeNumber(v.Float())
	return whole && back == n
}

func setFloat(v reflect.Value, f float64) bool {
	if v.CanFloat() {
		v.SetFloat(f)
		return v.Kind() == reflect.Float64 || fitsFloat32(f)
	}
	n, whole := wholeNumber(f)
	return whole && setInteger(v, n)
}

// setDecimal considers a float exact if it prints as the same number. So 0.1 fits a float64, but a number with 20
// significant digits doesn't.
func setDecimal(v reflect.Value, text string) bool {
	if !v.CanFloat() {
		return exact.SetInteger(v, text)
	}
	f, err := strconv.ParseFloat(text, v.Type().Bits())
	v.SetFloat(f)
	want, scale, ok := exact.ParseDecimal(text)
	printed, fits := exact.Unscaled(strconv.FormatFloat(f, 'f', -1, v.Type().Bits()), scale)
	return err == nil && ok && fits && printed.Cmp(want) == 0
}
