package statekey

// Once a type has a migration, its values in internal topics, dead letters and Permanent stores begin with a tag:
//
//	| "\xffleat-v\xff" (8) | version (1) | value (n) |
//
// Version 1 values were written before the first migration, so they have no tag, and must never be mistaken for
// having one. 0xff is invalid in UTF-8 and at the start of JSON or protobuf, and a tag is longer than any encoded
// number. For the same reasons, a program that doesn't expect the tag fails instead of decoding wrong values.
const tagMagic = "\xffleat-v\xff"

// MaxTypeVersion is the greatest version in a tag.
const MaxTypeVersion = 255

// AppendTag appends the tag of a version, which must be at least 2.
func AppendTag(dst []byte, version int) []byte {
	return append(append(dst, tagMagic...), byte(version))
}

// CutTag returns the version of a stored value, and the value without its tag.
func CutTag(stored []byte) (version int, value []byte) {
	if len(stored) <= len(tagMagic) || string(stored[:len(tagMagic)]) != tagMagic {
		return 1, stored
	}
	return int(stored[len(tagMagic)]), stored[len(tagMagic)+1:]
}
