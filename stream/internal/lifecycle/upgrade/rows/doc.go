// Package rows converts the changelog records of the releases 1363a66, afc7905 and 5b39a483 to today's layouts. It needs
// only their bytes, and none of the program's functions or serdes.
//
// A [Converter] receives all records of one changelog partition in order, including superseded rows and tombstones. It
// writes most of them at once, so a store needn't fit in memory. The comment of each [Layout] gives the old bytes.
// Package topology/internal/operator documents the new ones. Numbers have eight bytes, and are big-endian.
//
// # Commits in rows
//
// Those releases could keep state without transactions, so a changelog could be ahead of its task's offsets. Some rows
// therefore name the commit that wrote them, and count only if the [Task] has completed that commit. With transactions, it
// always has.
//
// This package is pure.
package rows
