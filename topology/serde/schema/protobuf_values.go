package schema

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// mayChange reports whether two fields with the same number could interpret some value differently.
func mayChange(f, g protoreflect.FieldDescriptor) bool {
	if g.Kind() == 0 {
		return false
	}
	for i, fields := 0, f.ContainingMessage().Fields(); i < fields.Len() && (f.ContainingOneof() != nil || g.ContainingOneof() != nil); i++ {
		if differInOneof(f.ContainingMessage(), g.ContainingMessage(), f.Number(), fields.Get(i).Number()) {
			return true
		}
	}
	for i := 0; f.Enum() != nil && g.Enum() != nil && i < g.Enum().Values().Len(); i++ {
		if checkSymbol(f, g, g.Enum().Values().Get(i).Number()) != nil {
			return true
		}
	}
	return f.Kind() != g.Kind() || differInDefault(f, g)
}

// hasMoved reports whether other has a field with f's name, but none with its number. Producers renumber a field when
// they change its type, and it would then always be zero in Go.
func hasMoved(f protoreflect.FieldDescriptor, other protoreflect.MessageDescriptor) bool {
	return other.Fields().ByNumber(f.Number()) == nil && other.Fields().ByName(f.Name()) != nil
}

// differInOneof reports whether two fields exclude each other in only one of two messages.
func differInOneof(own, other protoreflect.MessageDescriptor, a, b protoreflect.FieldNumber) bool {
	exclusive := func(m protoreflect.MessageDescriptor) (exclusive, known bool) {
		f, g := m.Fields().ByNumber(a), m.Fields().ByNumber(b)
		known = f != nil && g != nil
		return known && f.ContainingOneof() != nil && f.ContainingOneof() == g.ContainingOneof(), known
	}
	inGo, knownInGo := exclusive(own)
	inSchema, knownInSchema := exclusive(other)
	return a != b && knownInGo && knownInSchema && inGo != inSchema
}

func differInDefault(f, g protoreflect.FieldDescriptor) bool {
	return (f.HasDefault() || g.HasDefault()) && f.Default().String() != g.Default().String()
}

// checkSymbol returns an error if the schema's enum symbol has a different number in Go. Merely renaming a symbol is
// fine.
func checkSymbol(f, g protoreflect.FieldDescriptor, number protoreflect.EnumNumber) error {
	if f.Enum() == nil || g.Enum() == nil {
		return nil
	}
	if symbol := g.Enum().Values().ByNumber(number); symbol != nil {
		if own := f.Enum().Values().ByName(symbol.Name()); own != nil && own.Number() != number {
			return fmt.Errorf("%s of field %q is %d in the schema and %d in Go: generate the Go type from the schema", own.Name(), f.FullName(), number, own.Number())
		}
	}
	return nil
}

// checkValues returns an error if an encoded message means something different under the Go type than under its
// schema.
//
// Registries let a producer change a field from int32 to int64. That is harmless until a value needs more than 32
// bits, when the library silently truncates it. The decoded message doesn't reveal this, so checkValues inspects the
// wire data.
func checkValues(own, other protoreflect.MessageDescriptor, data []byte) error {
	var present []protoreflect.FieldNumber
	for len(data) > 0 {
		number, wireType, size := protowire.ConsumeField(data)
		if size < 0 {
			return protowire.ParseError(size)
		}
		_, _, start := protowire.ConsumeTag(data)
		value := data[start:size]
		data = data[size:]
		if wireType == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		f, g := own.Fields().ByNumber(number), other.Fields().ByNumber(number)
		if f == nil && g != nil {
			if old := own.Fields().ByName(g.Name()); old != nil && hasMoved(old, other) {
				return fmt.Errorf("field %q has the number %d in the schema and %d in Go: generate the Go type from the schema", old.FullName(), number, old.Number())
			}
		}
		if f == nil || g == nil || g.Kind() == 0 {
			continue
		}
		if !slices.Contains(present, number) {
			present = append(present, number)
		}
		var err error
		isText := f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind
		switch {
		case f.Kind() == protoreflect.MessageKind && wireType == protowire.BytesType:
			err = checkValues(f.Message(), g.Message(), value)
		case f.Enum() != nil || (f.Kind() != g.Kind() && !isText):
			err = checkIntegers(f, g, value)
		}
		if err != nil {
			return err
		}
	}
	return checkPresence(own, other, present)
}

// checkPresence checks for differences that depend on which fields are set: oneofs and defaults.
func checkPresence(own, other protoreflect.MessageDescriptor, present []protoreflect.FieldNumber) error {
	for i := range own.Fields().Len() {
		f := own.Fields().Get(i)
		switch g := other.Fields().ByNumber(f.Number()); {
		case g == nil || g.Kind() == 0:
		case slices.Contains(present, f.Number()):
			if j := slices.IndexFunc(present, func(n protoreflect.FieldNumber) bool { return differInOneof(own, other, f.Number(), n) }); j >= 0 {
				return fmt.Errorf("fields %q and %q are both set, but a oneof keeps only one: generate the Go type from the schema",
					f.FullName(), own.Fields().ByNumber(present[j]).Name())
			}
		case differInDefault(f, g):
			return fmt.Errorf("field %q is not set, which means %.100q in the schema and %q in Go: give both the same default", f.FullName(), g.Default(), f.Default())
		case !f.IsList() && !f.HasPresence():
			if err := checkSymbol(f, g, 0); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkIntegers checks that an integer, or a packed list of integers, decodes to the same values for both fields.
func checkIntegers(f, g protoreflect.FieldDescriptor, data []byte) error {
	other := g.Kind()
	for len(data) > 0 {
		raw, size := protowire.ConsumeVarint(data)
		switch f.Kind() {
		case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
			short, n := protowire.ConsumeFixed32(data)
			raw = uint64(short)
			size = n
		case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
			raw, size = protowire.ConsumeFixed64(data)
		}
		if size < 0 {
			return protowire.ParseError(size)
		}
		if inGo, inSchema := integerOf(f.Kind(), raw), integerOf(other, raw); inGo != inSchema {
			return fmt.Errorf("field %q is %v in the schema and %v in Go, because its types are %v and %v: give both the same type",
				f.FullName(), inSchema, inGo, other, f.Kind())
		}
		if err := checkSymbol(f, g, protoreflect.EnumNumber(raw)); err != nil {
			return err
		}
		data = data[size:]
	}
	return nil
}

// integer is an int64 or a uint64.
type integer struct {
	bits     uint64
	negative bool
}

func (i integer) String() string {
	if i.negative {
		return strconv.FormatInt(int64(i.bits), 10)
	}
	return strconv.FormatUint(i.bits, 10)
}

// integerOf interprets a raw wire value as a field of the given kind would.
func integerOf(kind protoreflect.Kind, raw uint64) integer {
	var signed int64
	switch kind {
	case protoreflect.BoolKind:
		signed = int64(min(raw, 1))
	case protoreflect.Int32Kind, protoreflect.EnumKind, protoreflect.Sfixed32Kind:
		signed = int64(int32(raw))
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		signed = int64(uint32(raw))
	case protoreflect.Sint32Kind:
		signed = protowire.DecodeZigZag(raw & math.MaxUint32)
	case protoreflect.Sint64Kind:
		signed = protowire.DecodeZigZag(raw)
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		signed = int64(raw)
	default:
		return integer{bits: raw}
	}
	return integer{uint64(signed), signed < 0}
}
