// Package dump prints the files in a broker's data directory as text or JSON. It doesn't use the storage code that
// writes these files, so it serves as an independent check of their contents.
//
// The file extension selects the format:
//
//	.log, .checkpoint            record batches
//	.index                       offset index: relative offset int32, position int32
//	.timeindex                   time index: timestamp int64, relative offset int32
//	.txnindex                    aborted transactions, 34 bytes each; Leat appends a CRC-32C
//	.snapshot                    producer state: a 10-byte header, then 46 bytes per producer
//
// These are Apache Kafka's formats, and all numbers are big-endian. Other files are printed as text. If the directory
// name shows that a file belongs to `__consumer_offsets`, `__transaction_state` or `__cluster_metadata`, the records
// are decoded too.
package dump

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
)

// ErrDamaged means that a file contains invalid data. Everything before the damage has been printed.
var ErrDamaged = errors.New("file is damaged")

// Options controls the output format.
type Options struct {
	// JSON prints one JSON object per line.
	JSON bool
	// HeadersOnly prints batches without their records, and does not decompress them.
	HeadersOnly bool
}

// File decodes size bytes from file and prints them to w. path determines the format. Segments are read one batch at
// a time.
func File(w io.Writer, path string, file io.ReaderAt, size int64, options Options) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	p := &printer{w: w, json: options.JSON}
	name := filepath.Base(path)
	switch filepath.Ext(name) {
	case ".log", ".checkpoint":
		d := batches{printer: p, reader: file, size: size, headersOnly: options.HeadersOnly}
		if filepath.Ext(name) == ".checkpoint" {
			d.decode = decodeMetadata
		} else if topic, _, ok := strings.CutLast(filepath.Base(filepath.Dir(path)), "-"); ok {
			d.decode = decoders[topic]
		}
		err = d.run()
	case ".index":
		err = entries(p, file, size, 8, baseOffset(name), offsetEntry)
	case ".timeindex":
		err = entries(p, file, size, 12, baseOffset(name), timeEntry)
	case ".txnindex":
		err = abortedEntries(p, file, size)
	case ".snapshot":
		err = producers(p, file, size)
	default:
		_, err = io.Copy(w, io.NewSectionReader(file, 0, size))
	}
	if err = cmp.Or(err, p.err); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// baseOffset returns the number in the name of a segment file, or 0.
func baseOffset(name string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(name, filepath.Ext(name)), 10, 64)
	return n
}
