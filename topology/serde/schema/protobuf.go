package schema

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leatlog/leat/internal/schema/schemas"
	"github.com/leatlog/leat/topology/serde"
)

// Protobuf returns a serde for the generated protobuf message T. For example, Protobuf[pb.Order]() is a
// Serde[*pb.Order].
//
// Fields are matched by number. Decoding fails if the record is a different message type, or if its schema gives a
// field an incompatible type. Other differences are errors only if they would alter a value:
//
//   - an integer doesn't fit
//   - a field or an enum symbol has a different number
//   - an unset field has a different default
//   - two fields are both set, but share a oneof in only one of the two definitions
//
// With [Register], each imported file is registered under a subject named after its path, as with Confluent's clients.
func Protobuf[T any, M serde.Message[T]](opts ...Option) serde.Serde[M] {
	return newSerde[M](sr.TypeProtobuf, "protobuf", opts, func(o *options) (codec, error) {
		if o.definition != "" {
			return nil, errors.New("a protobuf message contains its schema: remove schema.Definition")
		}
		own := M(new(T)).ProtoReflect().Descriptor()
		o.name = cmp.Or(o.name, string(own.FullName()))
		return &protoCodec{own: own, at: func(pointer any, create bool) proto.Message {
			if create {
				*pointer.(*M) = new(T)
			}
			return *pointer.(*M)
		}}, nil
	})
}

type protoCodec struct {
	own protoreflect.MessageDescriptor
	// at returns the message that pointer, a **T, refers to. If create is set, it allocates a new message first.
	at func(pointer any, create bool) proto.Message
}

func (c *protoCodec) decoder(t *schemas.Type, key bool) (decoder, error) {
	converts, err := matchProto(c.own, t.Proto, false)
	return func(data []byte, to any) error {
		m := c.at(to, true)
		err := proto.Unmarshal(data, m)
		if err == nil && converts {
			err = checkValues(c.own, t.Proto, data)
		}
		if err != nil || !key {
			return err
		}
		return protorange.Range(m.ProtoReflect(), func(v protopath.Values) error {
			if last := v.Index(-1); last.Step.Kind() == protopath.UnknownAccessStep {
				number, _, _ := protowire.ConsumeTag(last.Value.Bytes())
				return errKeyField(fmt.Sprint(number))
			}
			return nil
		})
	}, err
}

func (c *protoCodec) encoder(t *schemas.Type) (encoder, error) {
	converts, err := matchProto(c.own, t.Proto, true)
	return func(dst []byte, from any) ([]byte, error) {
		extended, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, c.at(from, false))
		if err == nil && converts {
			err = checkValues(c.own, t.Proto, extended[len(dst):])
		}
		return extended, err
	}, err
}

func (c *protoCodec) compare(old *schemas.Type, _, _ bool) error {
	_, err := matchProto(c.own, old.Proto, false)
	return err
}

func (c *protoCodec) definition() (definition, error) { return defineFile(c.own.ParentFile()) }

func defineFile(file protoreflect.FileDescriptor) (definition, error) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(protodesc.ToFileDescriptorProto(file))
	d := definition{name: file.Path(), text: base64.StdEncoding.EncodeToString(encoded)}
	for i := 0; i < file.Imports().Len() && err == nil; i++ {
		if imported := file.Imports().Get(i); !schemas.BuiltIn(imported.Path()) {
			var other definition
			other, err = defineFile(imported)
			d.imports = append(d.imports, other)
		}
	}
	return d, err
}

// protoClasses groups the kinds that are wire-compatible with each other.
var protoClasses = [][]protoreflect.Kind{
	{protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind},
	{protoreflect.Sint32Kind, protoreflect.Sint64Kind},
	{protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind},
	{protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind},
	{protoreflect.StringKind, protoreflect.BytesKind},
}

func sameProtoClass(a, b protoreflect.Kind) bool {
	if b == 0 { // the kind is unknown, because the type comes from one of the registry's built-in files
		return a == protoreflect.MessageKind || a == protoreflect.EnumKind
	}
	return a == b || slices.ContainsFunc(protoClasses, func(class []protoreflect.Kind) bool { return slices.Contains(class, a) && slices.Contains(class, b) })
}

// otherCommonType reports whether a and b are different well-known types, such as Timestamp and Duration, which have
// identical fields but different meanings. Wrappers such as Int32Value are exempt, since they add no meaning.
func otherCommonType(a, b protoreflect.MessageDescriptor) bool {
	common := func(m protoreflect.MessageDescriptor) bool {
		return !m.IsPlaceholder() && schemas.BuiltIn(m.ParentFile().Path()) && m.ParentFile().Path() != "google/protobuf/wrappers.proto"
	}
	return a.FullName() != b.FullName() && common(a) && common(b)
}

// matchProto returns an error if a field number has an incompatible type in the registry's message. The protobuf
// library would silently leave such a field empty. For writing, every Go field must also exist in the registry's
// message. converts is set if the differences affect only some values; see checkValues.
func matchProto(own, other protoreflect.MessageDescriptor, writes bool) (converts bool, err error) {
	type pair struct {
		own, other protoreflect.MessageDescriptor
	}
	seen := map[pair]bool{}
	for next := []pair{{own, other}}; len(next) > 0; next = next[1:] {
		p := next[0]
		if seen[p] || p.other.IsPlaceholder() {
			continue
		}
		seen[p] = true
		for i := range p.own.Fields().Len() {
			f := p.own.Fields().Get(i)
			switch g := p.other.Fields().ByNumber(f.Number()); {
			case g == nil && writes:
				return false, errLostField(fmt.Sprintf("%q", f.FullName()))
			case g == nil:
				converts = converts || hasMoved(f, p.other)
			case !sameProtoClass(f.Kind(), g.Kind()):
				return false, fmt.Errorf("field %q has the type %v in Go, but its number %d has %v in the schema", f.FullName(), f.Kind(), f.Number(), g.Kind())
			case writes && f.Cardinality() == protoreflect.Repeated && g.Cardinality() != protoreflect.Repeated:
				return false, fmt.Errorf("field %q is repeated in Go, but not in the schema", f.FullName())
			case !writes && g.Cardinality() == protoreflect.Repeated && f.Cardinality() != protoreflect.Repeated:
				return false, fmt.Errorf("field %q is repeated in the schema, but not in Go", f.FullName())
			case f.Name() != g.Name() && p.other.Fields().ByName(f.Name()) != nil && p.own.Fields().ByName(g.Name()) != nil:
				return false, fmt.Errorf("number %d is field %q in Go and %.100q in the schema, and both names exist on both sides: generate the Go type from the schema",
					f.Number(), f.FullName(), g.Name())
			case f.Message() != nil && g.Message() != nil && otherCommonType(f.Message(), g.Message()):
				return false, fmt.Errorf("field %q is a %s in Go and a %.100s in the schema", f.FullName(), f.Message().FullName(), g.Message().FullName())
			default:
				converts = converts || mayChange(f, g)
				if f.Message() != nil && g.Message() != nil {
					next = append(next, pair{f.Message(), g.Message()})
				}
			}
		}
		for i := 0; writes && i < p.other.RequiredNumbers().Len(); i++ {
			if number := p.other.RequiredNumbers().Get(i); p.own.Fields().ByNumber(number) == nil {
				return false, errNeededField(fmt.Sprintf("%q", p.other.Fields().ByNumber(number).FullName()))
			}
		}
	}
	return converts, nil
}
