package jsonplan

// This is the only file of the package that may use unsafe. Most members of a document are strings, integers and bools,
// and decoding a typical event takes a tenth less time if they are stored without reflection.

import (
	"reflect"
	"unsafe"
)

// place is the address of a variable. Its node always describes the variable's type, so a store is safe if the node has
// the kind that the method requires. The input never affects an address.
type place struct {
	*node
	address unsafe.Pointer
}

// placeOf returns the place of an addressable value, whose type must be n.goType. [Plan.Decode] checks that for the
// outermost value, and the nodes of its parts follow from its type.
func placeOf(n *node, v reflect.Value) place { return place{n, unsafe.Pointer(v.UnsafeAddr())} }

// field returns the place of one of p.fields. The field lies inside the struct's own memory, because [isOrdinaryStruct]
// rejects fields that are promoted through a pointer.
func (p place) field(f *field) place { return place{f.node, unsafe.Add(p.address, f.offset)} }

// setBool requires boolKind.
func (p place) setBool(b bool) { *(*bool)(p.address) = b }

// setString requires stringKind.
func (p place) setString(s string) { *(*string)(p.address) = s }

// setInteger stores as many of the low bits as fit. It requires intKind or uintKind.
func (p place) setInteger(twosComplement uint64) {
	switch p.size {
	case 1:
		*(*uint8)(p.address) = uint8(twosComplement)
	case 2:
		*(*uint16)(p.address) = uint16(twosComplement)
	case 4:
		*(*uint32)(p.address) = uint32(twosComplement)
	case 8:
		*(*uint64)(p.address) = twosComplement
	}
}
