package file

import (
	"path/filepath"
	"regexp"
	"slices"
)

// rotationMarkV1 matches the rotated names that Leat 0.1 listed.
var rotationMarkV1 = regexp.MustCompile(`(?:\.\d{1,4}|[.-]\d{4}-?\d\d-?\d\d[-_T\d]*|-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}(\.\w+))$`)

// positionV1 is the position that Leat 0.1 stored.
type positionV1 struct {
	Version  int          `cbor:"1,keyasint"`
	Files    []cursorV1   `cbor:"2,keyasint"`
	Pipe     pipePosition `cbor:"3,keyasint"`
	Pattern  string       `cbor:"4,keyasint"`
	Vanished []cursorV1   `cbor:"5,keyasint"`
	Excluded []cursorV1   `cbor:"6,keyasint"`
}

// cursorV1 has the first fields of a cursor, with the same meanings.
type cursorV1 struct {
	_               struct{} `cbor:",toarray"`
	Path            string
	Stamp           stamp
	Offset, Lines   int64
	First, Head     prefix
	Tail            uint64
	Checksum        uint32
	Behind, Settled bool
}

func (old positionV1) upgrade() position {
	p := position{Pipe: old.Pipe, Pattern: old.Pattern, upgraded: true}
	add := func(cursors []cursorV1, absence absence) {
		for _, c := range cursors {
			p.Files = append(p.Files, &cursor{
				Path: c.Path, Stamp: c.Stamp, Offset: c.Offset, Lines: c.Lines, First: c.First, Head: c.Head, Tail: c.Tail,
				Checksum: c.Checksum, Behind: c.Behind, Settled: c.Settled, Stage: stageOf(c.Path), Absence: absence,
			})
		}
	}
	add(old.Files, present)
	add(old.Excluded, excluded)
	add(old.Vanished, gone)
	return p
}

// skipHistory completes the upgrade in the first scan. Leat 0.1 didn't list some rotated files, such as
// app.log.2026-01-31.0.gz and those next to a link's target. It read their lines before they were rotated, and then dropped
// their cursors. So such a file counts as read if it is older than a file of the same log that has a cursor.
func (t *tracker) skipHistory(fresh, files []*diskFile) {
	known := slices.DeleteFunc(slices.Clone(files), func(f *diskFile) bool { return f.cursor == nil })
	for _, f := range fresh {
		isLater := func(other *diskFile) bool {
			isComparable := other.stage != compressed || f.stage == compressed // compression can make a file look newer
			return other.log == f.log && isComparable && oldestFirst(f, other) < 0
		}
		if f.cursor != nil || f.failure != nil || t.wasListedByV1(f.path) || !slices.ContainsFunc(known, isLater) {
			continue
		}
		if end, ok := f.cursorAtEnd(); ok {
			f.cursor = end
		}
	}
}

func (o options) wasListedByV1(path string) bool {
	matches := func(path string) bool {
		ok, err := filepath.Match(filepath.Clean(o.pattern), path)
		return ok && err == nil
	}
	return matches(path) || matches(rotationMarkV1.ReplaceAllString(uncompressedName(path), "$1"))
}
