package file

import (
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/fxamacker/cbor/v2"

	"github.com/leatlog/leat/topology/source"
)

const (
	positionVersion = 1
	// A cursor recognizes its file by hashing the first headBytes and the last tailBytes that it has read. Changing these
	// sizes would invalidate stored positions.
	headBytes = 8 << 10
	tailBytes = 1 << 10
)

// position is the stored position of a source.
type position struct {
	Version  int          `cbor:"1,keyasint"`
	Files    []*cursor    `cbor:"2,keyasint"`
	Pipe     pipePosition `cbor:"3,keyasint"`
	Pattern  string       `cbor:"4,keyasint"`
	Vanished []*cursor    `cbor:"5,keyasint,omitempty"`
	Excluded []*cursor    `cbor:"6,keyasint,omitempty"`
}

// cursor says how far a file has been read. Rotation changes names and inodes, and both get reused, so a cursor recognizes
// its file by the content that it has read.
type cursor struct {
	_ struct{} `cbor:",toarray"`
	// Path and Stamp describe the file as it was last seen.
	Path  string
	Stamp stamp
	// Offset and Lines count the uncompressed bytes and the line endings that have been read.
	Offset, Lines int64
	// First is the hash of the file's first entry. Head is the hash of up to headBytes from the start of what has been
	// read.
	First, Head prefix
	// Tail is the hash of up to tailBytes before Offset.
	Tail uint64
	// Checksum is the CRC-32C of everything before Offset. Only tables verify it, because that means reading the file again.
	Checksum uint32
	// Behind is set if the file is known to have unread lines.
	Behind bool
	// Settled is set if there is nothing to read until Stamp changes.
	Settled bool
}

// stamp changes when a file is written or replaced.
type stamp struct {
	_        struct{} `cbor:",toarray"`
	Inode    uint64
	Size     int64
	Modified int64 // in nanoseconds since the Unix epoch
}

// prefix identifies the first bytes of a file.
type prefix struct {
	_      struct{} `cbor:",toarray"`
	Length int
	Hash   uint64
}

func prefixOf(head []byte, length int64) prefix {
	head = head[:min(length, int64(len(head)))]
	return prefix{Length: len(head), Hash: xxhash.Sum64(head)}
}

func (p prefix) begins(head []byte) bool { return p == prefixOf(head, int64(p.Length)) }

func lastBytes(text []byte) []byte { return text[max(0, len(text)-tailBytes):] }

func (p position) encode() ([]byte, error) {
	p.Version = positionVersion
	data, err := cbor.Marshal(p)
	if len(data) > source.MaxPosition {
		return nil, fmt.Errorf("one source can't keep track of %d files: move files to another directory once they "+
			"have been read, or divide them among several sources", len(p.Files))
	}
	return data, err
}

func decodePosition(data []byte) (p position, err error) {
	if data == nil {
		return p, nil
	}
	mode, err := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode() // a path can hold any bytes
	if err != nil {
		return p, err
	}
	if err := mode.Unmarshal(data, &p); err != nil || p.Version != positionVersion {
		return p, fmt.Errorf("%w: it was stored by another kind of source, or by a newer version of Leat", source.ErrCannotResume)
	}
	return p, nil
}
