// Package dump prints the files of a data directory as text or JSON. Apart from package record, it shares no code
// with the packages that write them, so it is an independent check of their content.
//
// The extension of a file name selects the format:
//
//	.log, .checkpoint            record batches
//	.index                       offset index: relative offset int32, position int32
//	.timeindex                   time index: timestamp int64, relative offset int32
//	.txnindex                    aborted transactions, 34 bytes each, and in Leat a CRC-32C
//	.snapshot                    producer state, 46 bytes each after a header of 10 bytes
//
// Other files are printed as text. The formats are those of Apache Kafka, with big-endian numbers. The name of the
// directory is the topic. It selects the decoder for the records of `__consumer_offsets`, `__transaction_state` and
// `__cluster_metadata`.
package dump

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
)

// ErrDamaged reports invalid data in a file. Everything before it was printed.
var ErrDamaged = errors.New("file is damaged")

// Options change the output.
type Options struct {
	// JSON prints one JSON object per line.
	JSON bool
	// HeadersOnly prints batches without their records, and does not decompress them.
	HeadersOnly bool
}

// File decodes the file of that path, which has size bytes, and prints its content. Memory is bounded by the
// largest batch.
func File(w io.Writer, path string, file io.ReaderAt, size int64, options Options) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	p := &printer{w: w, json: options.JSON}
	name := filepath.Base(path)
	switch filepath.Ext(name) {
	case ".log", ".checkpoint":
		d := batches{printer: p, reader: file, size: size, headersOnly: options.HeadersOnly, state: stateOf(filepath.Base(filepath.Dir(path)))}
		if filepath.Ext(name) == ".checkpoint" {
			d.state = metadataState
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
	if err == nil {
		err = p.err
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// baseOffset returns the number in the name of a segment file, or 0.
func baseOffset(name string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(name, filepath.Ext(name)), 10, 64)
	return n
}
