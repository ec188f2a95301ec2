package savepoint

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
)

// A partition's records are one or more zstd frames. Within a frame, all numbers are varints, and a length of -1 means
// nil:
//
//	record   | length of the rest | offset | timestamp | key | value | header | header | ...
//	header   | key | value |
//	key      | length | bytes |

// windowBytes is the memory that a frame may need for its compression window.
const windowBytes = 1 << 20

// partFile is a partition's file while it is being written. It is created with its first record.
type partFile struct {
	path           string
	records, bytes int64
	sum            hash.Hash
	// first is the offset of the first record.
	first int64
}

// extend appends one frame, with the records that fill passes to add. After an error, the file is useless.
func (f *partFile) extend(fill func(add func(*plan.Record) error) error) error {
	w := &frameWriter{partFile: f}
	return errors.Join(fill(w.add), w.close())
}

// remove deletes the file, if it exists.
func (f *partFile) remove() error {
	if f.records == 0 {
		return nil
	}
	return os.Remove(f.path)
}

// finish syncs the file, and describes it in p.
func (f *partFile) finish(p *part) error {
	if f.records == 0 {
		return nil
	}
	f.describe(p)
	file, err := os.OpenFile(f.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func (f *partFile) describe(p *part) {
	p.File = filepath.Base(f.path)
	p.Records = f.records
	p.Bytes = f.bytes
	p.Sum = f.sum.Sum(nil)
}

// frameWriter appends a frame to a partFile. file and encoder are nil until the frame's first record.
type frameWriter struct {
	*partFile
	file    *os.File
	encoder *zstd.Encoder
	buffer  []byte
}

func (w *frameWriter) open(first *plan.Record) (err error) {
	if w.records == 0 {
		w.first = first.Offset
		w.sum = sha256.New()
		w.file, err = createFile(w.path)
	} else {
		w.file, err = os.OpenFile(w.path, os.O_WRONLY|os.O_APPEND, 0)
	}
	if err != nil {
		return err
	}
	w.encoder, err = zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(windowBytes))
	return err
}

// syncBytes is how much of a file is synced at once. One sync of a large file would stall a broker on the same disk, and so the app.
const syncBytes = 4 << 20

// Write implements io.Writer for the encoder.
func (w *frameWriter) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	w.sum.Write(b[:n])
	before := w.bytes
	w.bytes += int64(n)
	if err == nil && w.bytes/syncBytes > before/syncBytes {
		err = w.file.Sync()
	}
	return n, err
}

func (w *frameWriter) add(r *plan.Record) error {
	if w.encoder == nil {
		if err := w.open(r); err != nil {
			return err
		}
	}
	w.records++
	b := plan.AppendContents(varint.Append(w.buffer[:0], r.Offset), r)
	w.buffer = binary.AppendVarint(b, int64(len(b)))
	if _, err := w.encoder.Write(w.buffer[len(b):]); err != nil {
		return err
	}
	_, err := w.encoder.Write(b)
	return err
}

func (w *frameWriter) close() (err error) {
	if w.encoder != nil {
		err = w.encoder.Close()
	}
	if w.file != nil {
		err = errors.Join(err, w.file.Close())
	}
	return err
}

// open opens the partition's file. It doesn't follow a link out of the savepoint's directory.
func (p *part) open(dir string) (*os.File, error) {
	return os.OpenInRoot(dir, filepath.Base(p.File))
}

// verify compares the files with their checksums.
func (x *index) verify(ctx context.Context, dir string) error {
	for _, t := range x.Topics {
		for _, p := range t.Parts {
			if err := errors.Join(p.verify(dir), ctx.Err()); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *part) verify(dir string) error {
	if p.Records == 0 {
		return nil
	}
	file, err := p.open(dir)
	if err != nil {
		return fmt.Errorf("the savepoint is not complete: copy it again: %w", err)
	}
	sum := sha256.New()
	if _, err = io.Copy(sum, io.NewSectionReader(file, p.at, p.Bytes)); err == nil && !bytes.Equal(sum.Sum(nil), p.Sum) {
		err = errDamaged(p.File)
	}
	return errors.Join(err, file.Close())
}

// eachSaved calls f with a partition's saved records from an offset on. A record is valid only during the call.
func eachSaved(dir string, p *part, from int64, f func(*plan.Record) error) error {
	if p.Records == 0 {
		return nil
	}
	file, err := p.open(dir)
	if err != nil {
		return err
	}
	defer file.Close()
	decoder, err := zstd.NewReader(io.NewSectionReader(file, p.at, p.Bytes), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(windowBytes))
	if err != nil {
		return err
	}
	defer decoder.Close()

	in := bufio.NewReader(decoder)
	var buffer []byte
	var record plan.Record
	for range p.Records {
		size, err := binary.ReadVarint(in)
		isValid := err == nil && size >= 0 && size <= 1<<30
		if isValid {
			buffer = slices.Grow(buffer[:0], int(size))[:size]
			_, err = io.ReadFull(in, buffer)
		}
		fields := varint.Reader{Rest: buffer}
		record.Offset = fields.Int()
		plan.ReadContents(&fields, &record)
		if err != nil || !isValid || fields.Failed {
			return errors.Join(errDamaged(p.File), err)
		}
		if record.Offset < from {
			continue
		}
		if err := f(&record); err != nil {
			return err
		}
	}
	return nil
}
