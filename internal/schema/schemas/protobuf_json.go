package schemas

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/leatlog/leat/internal/schema/exact"
)

// This file converts between protobuf messages and JSON. It follows protobuf's standard JSON mapping, except that it
// uses shortForms for some types and never omits data. Unknown fields appear as base64 under names such as "#7". An
// Any of an unknown type appears as base64 under "value".

const anyName = "google.protobuf.Any"

// hasOwnJSON reports whether m is a well-known type with a special JSON form, such as Timestamp.
func hasOwnJSON(m protoreflect.MessageDescriptor) bool {
	return m.FullName().Parent() == "google.protobuf" && m.ParentFile().Path() != "google/protobuf/descriptor.proto"
}

func (f *files) toJSON(m protoreflect.MessageDescriptor, data []byte) ([]byte, error) {
	o := protoOutput{files: f}
	o.message(o.decode(m, data))
	return o.text, o.err
}

type protoOutput struct {
	*files
	text  exact.JSONText
	depth int // nesting depth of Any messages
	err   error
}

func (o *protoOutput) decode(of protoreflect.MessageDescriptor, data []byte) protoreflect.Message {
	m := dynamicpb.NewMessage(of)
	o.err = cmp.Or(o.err, proto.UnmarshalOptions{RecursionLimit: maxNesting, AllowPartial: true}.Unmarshal(data, m))
	return m
}

func (o *protoOutput) message(m protoreflect.Message) {
	d := m.Descriptor()
	if len(o.text) > 32*maxProtobuf {
		o.err = cmp.Or(o.err, errors.New("its JSON is too large"))
	}
	if text, ok := shortText(m); ok || o.err != nil {
		o.text.Quote(text)
		return
	}
	if hasOwnJSON(d) && d.FullName() != anyName {
		if text, err := protojson.Marshal(m.Interface()); err == nil { // an invalid message is shown field by field instead
			o.text = append(o.text, text...)
			return
		}
	}
	o.text = append(o.text, '{')
	if d.FullName() == anyName && d.Fields().Len() == 2 {
		o.packed(m.Get(d.Fields().Get(0)).String(), m.Get(d.Fields().Get(1)).Bytes())
	} else {
		o.fields(m)
	}
	o.text = append(o.text, '}')
}

// packed appends the members of an Any.
func (o *protoOutput) packed(url string, data []byte) {
	if url == "" && len(data) == 0 {
		return
	}
	o.text.Name("@type")
	o.text.Quote(url)
	found, err := o.FindMessageByURL(url)
	o.depth++
	if err != nil || o.depth > 10 {
		o.text.Name("value")
		o.text.Quote(base64.StdEncoding.EncodeToString(data))
	} else if m := o.decode(found.Descriptor(), data); hasOwnJSON(m.Descriptor()) {
		o.text.Name("value")
		o.message(m)
	} else {
		o.fields(m)
	}
	o.depth--
}

func (o *protoOutput) fields(m protoreflect.Message) {
	for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
		f := fields.Get(i)
		if !m.Has(f) && (f.HasPresence() || f.Kind() == 0) {
			continue
		}
		o.text.Name(string(f.Name()))
		v := m.Get(f)
		switch {
		case f.IsMap():
			entries := map[string]protoreflect.Value{}
			for key, value := range v.Map().Range {
				entries[key.String()] = value
			}
			o.text = append(o.text, '{')
			for _, key := range slices.Sorted(maps.Keys(entries)) {
				o.text.Name(key)
				o.value(f.MapValue(), entries[key])
			}
			o.text = append(o.text, '}')
		case f.IsList():
			o.text = append(o.text, '[')
			for i := range v.List().Len() {
				o.text.Next()
				o.value(f, v.List().Get(i))
			}
			o.text = append(o.text, ']')
		default:
			o.value(f, v)
		}
	}
	unknown := map[protowire.Number][]byte{}
	for rest := m.GetUnknown(); len(rest) > 0; {
		number, _, size := protowire.ConsumeField(rest) // decoding has checked it
		unknown[number] = append(unknown[number], rest[:size]...)
		rest = rest[size:]
	}
	for _, number := range slices.Sorted(maps.Keys(unknown)) {
		o.text.Name(fmt.Sprint("#", number))
		o.text.Quote(base64.StdEncoding.EncodeToString(unknown[number]))
	}
}

func (o *protoOutput) value(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch x := v.Interface().(type) {
	case protoreflect.Message:
		o.message(x)
	case protoreflect.EnumNumber:
		if symbol := f.Enum().Values().ByNumber(x); symbol != nil {
			o.text.Quote(string(symbol.Name()))
		} else {
			o.text = fmt.Append(o.text, x)
		}
	case string, int64, uint64: // quote 64-bit integers too, because JavaScript would round them
		o.text.Quote(v.String())
	case []byte:
		o.text.Quote(base64.StdEncoding.EncodeToString(x))
	case float32:
		o.text.Float(float64(x), 32)
	case float64:
		o.text.Float(x, 64)
	default:
		o.text = fmt.Append(o.text, x)
	}
}

func (f *files) fromJSON(of protoreflect.MessageDescriptor, text []byte) ([]byte, error) {
	text, err := f.expand(of, text)
	if err != nil {
		return nil, err
	}
	m := dynamicpb.NewMessage(of)
	if err := (protojson.UnmarshalOptions{Resolver: f}).Unmarshal(text, m); err != nil {
		return nil, err
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

// expand rewrites the short forms in a message's JSON as objects, and rejects numbers that a float would round. It
// leaves all other validation to protojson.
func (f *files) expand(m protoreflect.MessageDescriptor, text []byte) ([]byte, error) {
	if form := shortForms[m.FullName()]; form.parse != nil && jsontext.Value(text).Kind() != '{' && jsontext.Value(text).Kind() != 'n' {
		short := string(text) // used as is if the JSON is a number rather than a string
		_ = json.Unmarshal(text, &short)
		if fields := form.parse(short); fields != nil {
			return json.Marshal(fields)
		}
		return nil, fmt.Errorf("%.100s is not a %s such as %q", text, m.FullName(), form.example)
	}
	var packed struct {
		URL string `json:"@type"`
	}
	if m.FullName() == anyName && json.Unmarshal(text, &packed) == nil {
		if found, err := f.FindMessageByURL(packed.URL); err == nil {
			m = found.Descriptor()
		}
	}
	if hasOwnJSON(m) {
		switch m.Name() {
		case "FloatValue":
			return text, checkFloats(text, 32, true)
		case "DoubleValue", "Value", "ListValue", "Struct":
			return text, checkFloats(text, 64, m.Name() == "DoubleValue")
		}
		return text, nil
	}
	return rewrite(text, func(name string, value []byte) ([]byte, error) {
		field := cmp.Or(m.Fields().ByTextName(name), m.Fields().ByJSONName(name))
		if field == nil {
			return value, nil
		}
		several := field.IsMap() || field.IsList()
		if field.IsMap() {
			field = field.MapValue()
		}
		expand := func(_ string, value []byte) ([]byte, error) {
			switch {
			case field.Kind() == protoreflect.FloatKind:
				return value, checkFloats(value, 32, true)
			case field.Kind() == protoreflect.DoubleKind:
				return value, checkFloats(value, 64, true)
			case field.Message() != nil:
				return f.expand(field.Message(), value)
			}
			return value, nil
		}
		if several {
			return rewrite(value, expand)
		}
		return expand(name, value)
	})
}

// checkFloats returns an error if any number in the JSON doesn't fit a float of the given size. If quoted is set, it
// also checks numbers inside strings.
func checkFloats(text []byte, bits int, quoted bool) error {
	for d := jsontext.NewDecoder(bytes.NewReader(text)); ; {
		token, err := d.ReadToken()
		if err != nil {
			return nil // EOF, or a syntax error that protojson will report
		}
		number := token.String()
		isQuotedNumber := quoted && jsontext.Value(number).Kind() == '0' && jsontext.Value(number).IsValid()
		if token.Kind() == '0' || isQuotedNumber {
			if _, ok := exact.ParseFloat(number, bits); !ok {
				return fmt.Errorf("a float of %d bits cannot hold %.100s", bits, number)
			}
		}
	}
}

// rewrite replaces each member of a JSON object, or each element of an array. It returns other JSON as it is.
func rewrite(text []byte, replace func(name string, value []byte) ([]byte, error)) ([]byte, error) {
	d := jsontext.NewDecoder(bytes.NewReader(text))
	open, err := d.ReadToken()
	isObject := open.Kind() == '{'
	if err != nil || (!isObject && open.Kind() != '[') {
		return text, err
	}
	var (
		out  []byte
		done int64 // how much of text has been copied to out
	)
	for d.PeekKind() != '}' && d.PeekKind() != ']' {
		var name string
		if isObject {
			token, err := d.ReadToken()
			if err != nil {
				return nil, err
			}
			name = token.String()
		}
		value, err := d.ReadValue()
		if err != nil {
			return nil, err
		}
		out = append(out, text[done:d.InputOffset()-int64(len(value))]...)
		done = d.InputOffset()
		if value, err = replace(name, value); err != nil {
			return nil, err
		}
		out = append(out, value...)
	}
	return append(out, text[done:]...), nil
}

// FindMessageByName and the next three methods let package protojson find the types in an Any.
func (f *files) FindMessageByName(name protoreflect.FullName) (protoreflect.MessageType, error) {
	found, _ := f.FindDescriptorByName(name)
	if m, ok := found.(protoreflect.MessageDescriptor); ok {
		return dynamicpb.NewMessageType(m), nil
	}
	return nil, errors.New("it is neither in the schema nor in its imports")
}

func (f *files) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	return f.FindMessageByName(protoreflect.FullName(url[strings.LastIndexByte(url, '/')+1:]))
}

func (*files) FindExtensionByName(protoreflect.FullName) (protoreflect.ExtensionType, error) {
	return nil, protoregistry.NotFound
}

func (*files) FindExtensionByNumber(protoreflect.FullName, protoreflect.FieldNumber) (protoreflect.ExtensionType, error) {
	return nil, protoregistry.NotFound
}
