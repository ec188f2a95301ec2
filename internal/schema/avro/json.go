package avro

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/schema/exact"
)

// maxJSON limits the size of one value's JSON, in bytes. Field names can make the JSON much larger than the Avro data.
const maxJSON = 64 << 20

// ToJSON converts Avro data to human-readable JSON: decimals become numbers, and times become strings such as
// "2026-01-31T09:30:00Z". As in Avro's own JSON encoding, bytes become a string with one character per byte. A union
// value is wrapped, as in {"shop.Refund":{"id":1}}, only if its branch would otherwise be ambiguous.
func (t *Type) ToJSON(data []byte) ([]byte, error) {
	r := newReader(data)
	out := jsonOutput{reader: r}
	out.value(t)
	return out.text, r.close()
}

type jsonOutput struct {
	*reader
	text exact.JSONText
}

// element appends a value within an array or an object.
func (o *jsonOutput) element(t *Type) {
	if len(o.text) > maxJSON {
		o.fail(fmt.Errorf("its JSON is larger than %d MiB", maxJSON>>20))
	}
	o.value(t)
}

func (o *jsonOutput) member(name string, t *Type) {
	o.text.Name(name)
	o.element(t)
}

func (o *jsonOutput) enclose(brackets string, write func()) {
	o.text = append(o.text, brackets[0])
	write()
	o.text = append(o.text, brackets[1])
}

func (o *jsonOutput) value(t *Type) {
	switch {
	case t.hasText() || t.isInteger():
		if text, usual := o.reader.text(t); usual && t.token() == '"' {
			o.text.Quote(text)
		} else {
			o.text = append(o.text, text...)
		}
	case t.Kind == Null:
		o.text = append(o.text, "null"...)
	case t.Kind == Boolean:
		o.text = strconv.AppendBool(o.text, o.boolean())
	case t.isFloat():
		o.text.Float(o.float(t), t.bits())
	case t.isBytes():
		o.text = append(o.text, '"')
		for _, b := range o.bytes(t) {
			if b < ' ' || b > '~' || b == '"' || b == '\\' {
				o.text = fmt.Appendf(o.text, `\u%04x`, b)
			} else {
				o.text = append(o.text, b)
			}
		}
		o.text = append(o.text, '"')
	case t.Kind == Record:
		o.enclose("{}", func() { o.fields(t, func(i int) { o.member(t.Fields[i].Name, t.Fields[i].Type) }) })
	case t.Kind == Map:
		o.enclose("{}", func() { o.items(func() { o.member(string(o.bytes(stringType)), t.items) }) })
	case t.Kind == Array:
		o.enclose("[]", func() { o.items(func() { o.text.Next(); o.element(t.items) }) })
	default:
		i := o.index(len(t.Branches))
		if i < 0 || !o.spend(len(t.Branches)/64) {
			return
		}
		start := len(o.text)
		o.value(t.Branches[i])
		if t.needsWrapper(t.Branches[i], o.text[start:]) {
			name, _ := jsontext.AppendQuote([]byte{'{'}, t.Branches[i].Label())
			o.text = append(slices.Insert(o.text, start, append(name, ':')...), '}')
		}
	}
}

// needsWrapper reports whether a branch's JSON could be mistaken for another branch of the union, or for a wrapper.
func (t *Type) needsWrapper(branch *Type, text []byte) bool {
	token := byte(jsontext.Value(text).Kind()) // differs from branch.token for NaN and out-of-range times
	var first []byte                           // the first member's name, to check if the object looks like a wrapper
	if token == '{' && len(branch.Fields) < 2 {
		first, _, _ = bytes.Cut(bytes.TrimPrefix(text, []byte(`{"`)), []byte(`":`))
	}
	return slices.ContainsFunc(t.Branches, func(other *Type) bool {
		return string(first) == other.Label() || (other.Label() != branch.Label() && (other.token() == branch.token() || other.token() == token))
	})
}

// nonFinite lists the floats that JSON numbers can't express, keyed by their Java spelling.
var nonFinite = map[string]float64{"NaN": math.NaN(), "Infinity": math.Inf(1), "-Infinity": math.Inf(-1)}

// token returns the first character of the type's usual JSON form, using '0' for any number and 't' for either
// boolean.
func (t *Type) token() byte {
	switch {
	case t.meaning == decimal:
		return '0'
	case t.hasText() || t.isBytes():
		return '"'
	case t.Kind == Null:
		return 'n'
	case t.Kind == Boolean:
		return 't'
	case t.Kind == Array:
		return '['
	case t.Kind == Record || t.Kind == Map:
		return '{'
	}
	return '0'
}

// mayHold reports whether JSON that starts with token could be a value of the type. It is only a cheap first check.
func (t *Type) mayHold(token byte) bool {
	return token == t.token() || (token == '"' && t.isFloat()) || t.meaning != plain
}

func tokenOf(v any) byte {
	switch v.(type) {
	case nil:
		return 'n'
	case bool:
		return 't'
	case string:
		return '"'
	case []any:
		return '['
	case map[string]any:
		return '{'
	}
	return '0'
}

// FromJSON converts JSON in the format of [Type.ToJSON] to Avro data. It also accepts quoted decimals, numeric times,
// and a wrapper around any union value. Missing fields take their defaults, and unknown fields are an error.
func (t *Type) FromJSON(text []byte) ([]byte, error) {
	if err := new(jsontext.Value(slices.Clone(text))).Compact(jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false)); err != nil {
		return nil, err
	}
	return t.fromJSON(text, people)
}

func (t *Type) fromJSON(text []byte, d dialect) ([]byte, error) {
	tree, err := exact.JSONTree(text)
	if err != nil {
		return nil, err
	}
	return (&jsonInput{dialect: d, work: -budgetPerByte * len(text)}).append(nil, t, tree)
}

// dialect is a convention for representing Avro values as JSON.
type dialect uint8

const (
	// people is the human-readable format that ToJSON produces.
	people dialect = iota
	// defaults is the format of default values in a schema, where decimals are raw bytes.
	defaults
	// connect is Kafka Connect's format, where bytes and decimals are base64.
	connect
)

type jsonInput struct {
	dialect dialect
	// work counts the values visited. It must be bounded, because defaults can be nested and every branch of a union may
	// be tried.
	work, depth int
}

var errTooMuchWork = errors.New("the schema's defaults and unions take too much work to resolve")

func (in *jsonInput) append(dst []byte, t *Type, v any) ([]byte, error) {
	in.depth++
	defer func() { in.depth-- }()
	in.work++
	if in.work > baseBudget || in.depth > maxDepth {
		return nil, errTooMuchWork
	}
	if t.Kind == Union {
		return in.union(dst, t, v)
	}
	switch v := v.(type) {
	case nil:
		if t.Kind == Null {
			return dst, nil
		}
	case bool:
		if t.Kind == Boolean {
			return appendBool(dst, v), nil
		}
	case json.Number:
		if t.meaning == date && in.dialect == people && looksLikeDate(string(v)) {
			return nil, errField("is a date, for which the number %s would count the days since 1970: write it as in \"2026-01-31\"", v)
		}
		if t.isInteger() || t.isFloat() || t.meaning == decimal {
			return t.appendNumber(dst, string(v))
		}
	case string:
		return in.text(dst, t, v)
	case []any:
		if t.Kind == Array {
			return appendItems(dst, len(v), func(dst []byte, i int) ([]byte, error) { return in.append(dst, t.items, v[i]) })
		}
	case map[string]any:
		if t.Kind == Record {
			return in.record(dst, t, v)
		} else if t.Kind == Map {
			keys := slices.Sorted(maps.Keys(v))
			return appendItems(dst, len(v), func(dst []byte, i int) ([]byte, error) {
				return in.append(appendBytes(dst, keys[i]), t.items, v[keys[i]])
			})
		}
	}
	return nil, errNoFit(t, v)
}

// looksLikeDate reports whether a number has the form YYYYMMDD.
func looksLikeDate(number string) bool {
	_, err := time.Parse("20060102", number)
	return err == nil
}

func errNoFit(t *Type, v any) error {
	text, _ := json.Marshal(v) // v was decoded from JSON
	return t.errCannotHold(string(text))
}

func appendItems(dst []byte, n int, item func(dst []byte, i int) ([]byte, error)) (_ []byte, err error) {
	if n > 0 {
		dst = binary.AppendVarint(dst, int64(n))
	}
	for i := range n {
		if dst, err = item(dst, i); err != nil {
			return nil, within("*", err)
		}
	}
	return append(dst, 0), nil
}

func (in *jsonInput) text(dst []byte, t *Type, text string) ([]byte, error) {
	if t.meaning == unsureDecimal {
		if _, err := base64.StdEncoding.DecodeString(text); err == nil {
			return nil, errField("is %.100q, which can be a decimal in base64 without its scale: "+
				"give the converter schemas.enable=true, or else decimal.format=NUMERIC and the connector decimal.handling.mode=precise", text)
		}
	}
	switch f, special := nonFinite[text]; {
	case t.isBytes() && in.dialect == connect:
		if data, err := base64.StdEncoding.DecodeString(text); err == nil {
			return t.appendRaw(dst, data)
		}
	case t.Kind == String && in.dialect == defaults: // like other readers, accept a default that isn't a valid UUID
		return appendBytes(dst, text), nil
	case t.isBytes() && (in.dialect == defaults || t.meaning == plain):
		var data []byte
		for _, c := range text {
			if c > 0xff {
				return nil, errField("is bytes, which are written as the characters \\u0000 to \\u00ff, and %q is not one of them", c)
			}
			data = append(data, byte(c))
		}
		return t.appendRaw(dst, data)
	case t.isFloat() && special:
		return t.appendFloat(dst, f)
	case t.hasText() && (in.dialect != connect || t.Kind == String):
		return t.appendText(dst, text)
	}
	return nil, errNoFit(t, text)
}

func (in *jsonInput) record(dst []byte, t *Type, members map[string]any) (_ []byte, err error) {
	found := 0
	for _, f := range t.Fields {
		switch v, given := members[f.Name]; {
		case given:
			found++
			dst, err = in.append(dst, f.Type, v)
		case f.hasDefault:
			outer := in.dialect
			in.dialect = defaults
			dst, err = in.append(dst, f.Type, f.standard)
			in.dialect = outer
			if err != nil {
				err = errField("is missing, and its default does not fit its type")
			}
		case f.Type.nullBranch() >= 0 && in.dialect != connect:
			dst = binary.AppendVarint(dst, int64(f.Type.nullBranch()))
		default:
			err = errField("is missing")
		}
		if err != nil {
			return nil, within(f.Name, err)
		}
	}
	if found < len(members) && in.dialect == people {
		for _, name := range slices.Sorted(maps.Keys(members)) {
			if t.Field(name) == nil {
				return nil, within(name, errField("is not in the schema"))
			}
		}
	}
	return dst, nil
}

// union appends v using a branch that can hold it. Branches whose usual JSON form matches v are tried first.
func (in *jsonInput) union(dst []byte, t *Type, v any) ([]byte, error) {
	try := func(i int, v any) ([]byte, error) {
		return in.append(binary.AppendVarint(dst, int64(i)), t.Branches[i], v)
	}
	if wrapper := objectOf(v); len(wrapper) == 1 && in.dialect == people {
		for i, branch := range t.Branches {
			if inner, named := wrapper[branch.Label()]; named {
				if extended, err := try(i, inner); err == nil {
					return extended, nil
				}
			}
		}
	}
	rank := func(i int) int {
		switch branch := t.Branches[i]; {
		case in.dialect != people:
			return 0
		case branch.token() != tokenOf(v):
			return 3
		case branch.Kind == Float || (branch.isBytes() && branch.meaning == plain): // these conversions can be lossy
			return 2
		case branch.Kind == Double:
			return 1
		}
		return 0
	}
	if i := t.nullBranch(); i >= 0 && v == nil {
		return try(i, v)
	} else if i >= 0 && len(t.Branches) == 2 {
		return try(1-i, v)
	}
	var reason error
	chosen := -1
	order := indexes(len(t.Branches))
	slices.SortStableFunc(order, func(a, b int) int { return rank(a) - rank(b) })
	for _, i := range order {
		if !t.Branches[i].mayHold(tokenOf(v)) {
			continue
		}
		switch extended, err := try(i, v); {
		case err == nil && (in.dialect != people || tokenOf(v) != '{'):
			return extended, nil
		case err == nil && chosen >= 0:
			return nil, errField("fits both %.100[1]q and %.100[2]q: choose one, as in {%.100[1]q: ...}", t.Branches[chosen].Label(), t.Branches[i].Label())
		case err == nil:
			chosen = i
		case reason == nil && t.Branches[i].token() == tokenOf(v):
			reason = err
		}
	}
	if chosen >= 0 {
		return try(chosen, v) // encode again, because later attempts overwrote the buffer
	} else if reason == nil {
		reason = errNoFit(t, v)
	}
	return nil, reason
}

func indexes(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}
