package statekey

// A value of a type that has been migrated begins with a tag:
//
//	| "\xffleat-v\xff" (8) | version (1) | value (n) |
//
// Values of version 1 have none, because they were written before the program had a migration. So a tag must not look like the
// beginning of any of them. 0xff is not valid in UTF-8 or at the start of JSON or protobuf, and a tag is longer than any number.
// For the same reasons, these serdes fail in a program that does not expect the tag, instead of decoding wrong values.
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
