package schema

import (
	"fmt"
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// checkIntegers returns an error if an integer in an encoded message is another number for the Go type than for the schema.
//
// Registries let a producer change a field from int32 to int64. That does no harm until a number needs more than 32 bits, of which
// the library then silently cuts off the rest. The decoded message does not show that, so this looks at the data.
func checkIntegers(own, other protoreflect.MessageDescriptor, data []byte) error {
	for len(data) > 0 {
		number, wireType, size := protowire.ConsumeField(data)
		if size < 0 {
			return protowire.ParseError(size)
		}
		_, _, start := protowire.ConsumeTag(data)
		value := data[start:size]
		if data = data[size:]; wireType == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		var err error
		switch f, g := own.Fields().ByNumber(number), other.Fields().ByNumber(number); {
		case f == nil || g == nil || g.Kind() == 0:
		case f.Kind() == protoreflect.MessageKind && wireType == protowire.BytesType:
			err = checkIntegers(f.Message(), g.Message(), value)
		case f.Kind() != g.Kind() && f.Kind() != protoreflect.StringKind && f.Kind() != protoreflect.BytesKind:
			err = checkIntegersOf(f, g.Kind(), value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkIntegersOf is checkIntegers for the value of one field, which is an integer or a packed list of them.
func checkIntegersOf(f protoreflect.FieldDescriptor, other protoreflect.Kind, data []byte) error {
	for len(data) > 0 {
		raw, size := protowire.ConsumeVarint(data)
		switch f.Kind() {
		case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
			short, n := protowire.ConsumeFixed32(data)
			raw, size = uint64(short), n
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

// integerOf returns the number that a field of a kind makes of an encoded value.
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
