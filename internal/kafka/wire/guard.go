package wire

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
)

// Errors returned by Decode. As in Kafka, each of them closes the connection.
var (
	// ErrMalformed means that a request cannot be read.
	ErrMalformed = errors.New("malformed request")
	// ErrUnknownAPI means that the API is not served.
	ErrUnknownAPI = errors.New("api is not served")
	// ErrUnsupportedVersion means that the version of the API is not served.
	ErrUnsupportedVersion = errors.New("api version is not served")
)

// maxDecoded bounds the memory for a decoded request and its response, without the frame. It allows
// about 60,000 topics or 90,000 partitions in a request.
const maxDecoded = 32 << 20

// answerMemory holds the estimated response sizes, in bytes, for each string, struct or number in a request's arrays. They
// count toward maxDecoded, because a small request can cause a large response. Strings cost the most, since each may
// name a whole topic or group to describe.
var answerMemory = [structKind + 1]int{stringKind: 500, structKind: 256, fixedKind: 128}

// maxTags bounds the tagged fields of a struct. No request has more than five.
const maxTags = 64

// guard validates a request without allocating. If guard accepts a request, kmsg can decode it within maxDecoded
// bytes and without reading past its end. It keeps its first error, which ends the loops over arrays and tags.
type guard struct {
	rest     []byte
	version  int16
	flexible bool
	memory   int // estimated decoded size so far
	err      error
}

// Reasons for ErrMalformed.
var (
	errShort      = errors.New("ends within a field")
	errLength     = errors.New("has a length beyond its end")
	errNegative   = errors.New("has a negative length")
	errLongString = fmt.Errorf("has a string of more than %d bytes", math.MaxInt16)
	errNull       = errors.New("has null where none is allowed")
	errVarint     = errors.New("has a number of more than 32 bits")
	errTagOrder   = errors.New("has tagged fields that are repeated or out of order")
	errManyTags   = fmt.Errorf("has more than %d tagged fields in one place", maxTags)
	errMemory     = fmt.Errorf("needs more than %d MiB of memory when decoded: split it", maxDecoded>>20)
	errTagSize    = errors.New("has a tagged field of a wrong size")
	errPresence   = errors.New("has a struct that is neither present nor null")
)

func (g *guard) fail(err error) { g.err = cmp.Or(g.err, err) }

// charge adds to the estimated decoded size.
func (g *guard) charge(bytes int) {
	g.memory += bytes
	if g.memory > maxDecoded {
		g.fail(errMemory)
	}
}

func (g *guard) value(f *field) {
	switch f.kind {
	case fixedKind:
		g.take(f.size)
	case stringKind:
		n := g.length(f, false)
		if n > math.MaxInt16 { // too long for older versions and for the coordinators' records
			g.fail(errLongString)
		}
		g.take(n)
	case bytesKind:
		g.take(g.length(f, true))
	case arrayKind:
		g.array(f)
	default:
		g.structure(f)
	}
}

func (g *guard) array(f *field) {
	n := g.length(f, true)
	if n == 0 {
		return
	}
	e := f.elem
	g.charge(n * (e.memory + answerMemory[e.kind]))
	if e.kind == fixedKind {
		g.take(g.within(n * e.size))
		return
	}
	for ; n > 0 && g.err == nil; n-- {
		g.value(e)
	}
}

func (g *guard) structure(f *field) {
	if f.nullable != never {
		present := int8(g.take(1)[0])
		if present == -1 {
			return
		}
		if present != 1 {
			g.fail(errPresence)
		}
		g.memory += f.memory
	}
	for i := range f.fields {
		if e := &f.fields[i]; g.version >= e.min && g.version <= e.max {
			g.value(e)
		}
	}
	if g.flexible {
		g.tags(f.tagged)
	}
}

// tags checks a section of tagged fields (KIP-482): their number, then tag, size and bytes of each.
// Tags must increase.
func (g *guard) tags(known []field) {
	count := g.uvarint()
	if count > maxTags {
		g.fail(errManyTags)
	}
	last := -1
	for i := 0; i < count && g.err == nil; i++ {
		tag := g.uvarint()
		if tag <= last {
			g.fail(errTagOrder)
		}
		last = tag
		data := g.take(g.within(g.uvarint()))
		if i == 0 {
			g.charge(firstTag)
		} else {
			g.charge(nextTag)
		}
		if at := slices.IndexFunc(known, func(f field) bool { return int(f.tag) == tag }); at >= 0 {
			g.tag(&known[at], data)
		}
	}
}

// tag checks that data is exactly one value of a tagged field.
func (g *guard) tag(f *field, data []byte) {
	after := g.rest
	g.rest = data
	g.value(f)
	if len(g.rest) != 0 {
		g.fail(errTagSize)
	}
	g.rest = after
}

// length reads the length prefix of a string, byte string or array, and returns 0 for null. In non-flexible
// versions, the prefix is four bytes if wide is true, and two otherwise.
func (g *guard) length(f *field, wide bool) int {
	n := 0
	switch {
	case g.flexible:
		n = g.uvarint() - 1
	case wide:
		n = int(int32(binary.BigEndian.Uint32(g.take(4))))
	default:
		n = int(int16(binary.BigEndian.Uint16(g.take(2))))
	}
	switch {
	case n < -1:
		g.fail(errNegative)
	case n == -1 && g.version < f.nullable:
		g.fail(errNull)
	}
	return g.within(max(n, 0)) // this also bounds an array, because each element has at least one byte
}

// within returns n if that many bytes are left. Otherwise it fails, and returns 0.
func (g *guard) within(n int) int {
	if n > len(g.rest) {
		g.fail(errLength)
		return 0
	}
	return n
}

// take consumes n bytes. If fewer are left, it fails, and returns enough zeros for any number.
func (g *guard) take(n int) []byte {
	if n > len(g.rest) {
		g.fail(errShort)
		return make([]byte, 8)
	}
	taken := g.rest[:n]
	g.rest = g.rest[n:]
	return taken
}

// uvarint reads an unsigned number of at most 32 bits in at most five bytes.
func (g *guard) uvarint() int {
	v, n := kbin.Uvarint(g.rest)
	switch {
	case n == 0:
		g.fail(errShort)
	case n < 0:
		g.fail(errVarint)
	default:
		g.rest = g.rest[n:]
	}
	return int(min(v, math.MaxInt32)) // an int may have only 32 bits, and no valid length is that large
}
