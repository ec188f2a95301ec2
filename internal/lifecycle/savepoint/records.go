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

	"github.com/leatlog/leat/internal/engine/plan"
)

// A topic's file contains one zstd stream per non-empty partition. Within a stream, all numbers are varints, and a
// length of -1 means nil:
//
//	record   | length of the rest | offset | timestamp | key | value | header | header | ...
//	header   | key | value |
//	key      | length | bytes |

// partWriter writes a topic's file, one partition at a time.
type partWriter struct {
	file    *os.File
	written int64
	sum     hash.Hash
	encoder *zstd.Encoder
	buffer  []byte
}

func newPartWriter() (*partWriter, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	return &partWriter{encoder: encoder, sum: sha256.New()}, err
}

// Write implements io.Writer for the encoder.
func (w *partWriter) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	w.sum.Write(b[:n])
	w.written += int64(n)
	return n, err
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

func (w *partWriter) add(p *part, r *plan.Record) error {
	p.Records++
	if p.Records == 1 {
		p.At = w.written
		w.sum.Reset()
		w.encoder.Reset(w)
	}
	b := appendBytes(appendBytes(binary.AppendVarint(binary.AppendVarint(w.buffer[:0], r.Offset), r.Timestamp), r.Key), r.Value)
	for _, h := range r.Headers {
		b = appendBytes(append(binary.AppendVarint(b, int64(len(h.Key))), h.Key...), h.Value)
	}
	w.buffer = binary.AppendVarint(b, int64(len(b)))
	if _, err := w.encoder.Write(w.buffer[len(b):]); err != nil {
		return err
	}
	_, err := w.encoder.Write(b)
	return err
}

func (w *partWriter) end(p *part) error {
	if p.Records == 0 {
		return nil
	}
	err := w.encoder.Close()
	p.Bytes = w.written - p.At
	p.Sum = w.sum.Sum(nil)
	return err
}

func (t *topic) open(dir string) (*os.File, error) {
	return os.Open(filepath.Join(dir, filepath.Base(t.File)))
}

// verify compares the files with their checksums.
func (x *index) verify(ctx context.Context, dir string) error {
	for _, t := range x.Topics {
		if t.File == "" {
			continue
		}
		file, err := t.open(dir)
		if err != nil {
			return fmt.Errorf("the savepoint is not complete: copy it again: %w", err)
		}
		for i := 0; i < len(t.Parts) && err == nil; i++ {
			p := t.Parts[i]
			sum := sha256.New()
			if _, err = io.Copy(sum, io.NewSectionReader(file, p.At, p.Bytes)); err == nil && p.Records > 0 && !bytes.Equal(sum.Sum(nil), p.Sum) {
				err = errDamaged(t.File)
			}
		}
		if err := errors.Join(err, file.Close(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// partReader reads the records of a partition.
type partReader struct {
	file    *os.File // nil if the partition has no records
	decoder *zstd.Decoder
	in      *bufio.Reader
	left    int64
	buffer  []byte
	record  plan.Record
}

func openPart(dir string, t *topic, partition int) (r *partReader, err error) {
	p := t.Parts[partition]
	r = &partReader{left: p.Records}
	if p.Records == 0 {
		return r, nil
	}
	r.file, err = t.open(dir)
	if err != nil {
		return nil, err
	}
	r.decoder, err = zstd.NewReader(io.NewSectionReader(r.file, p.At, p.Bytes), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, errors.Join(err, r.file.Close())
	}
	r.in = bufio.NewReader(r.decoder)
	return r, nil
}

func (r *partReader) close() {
	if r.file != nil {
		r.decoder.Close()
		_ = r.file.Close() // it was only read
	}
}

// next returns the next record, which is valid until the next call, or nil at the end.
func (r *partReader) next() (*plan.Record, error) {
	if r.left == 0 {
		return nil, nil
	}
	r.left--
	size, err := binary.ReadVarint(r.in)
	valid := err == nil && size >= 0 && size <= 1<<30
	if valid {
		r.buffer = slices.Grow(r.buffer[:0], int(size))[:size]
		_, err = io.ReadFull(r.in, r.buffer)
	}
	rest := r.buffer
	number := func() int64 {
		n, size := binary.Varint(rest)
		valid = valid && size > 0
		rest = rest[max(0, size):]
		return n
	}
	field := func() (b []byte) {
		if n := number(); n > int64(len(rest)) {
			valid = false
		} else if n >= 0 {
			b, rest = rest[:n:n], rest[n:]
		}
		return b
	}
	r.record = plan.Record{Offset: number(), Timestamp: number(), Key: field(), Value: field(), Headers: r.record.Headers[:0]}
	for valid && len(rest) > 0 {
		r.record.Headers = append(r.record.Headers, plan.Header{Key: string(field()), Value: field()})
	}
	if err != nil || !valid {
		return nil, errors.Join(errDamaged(filepath.Base(r.file.Name())), err)
	}
	return &r.record, nil
}

// each calls f with the remaining records.
func (r *partReader) each(f func(*plan.Record) error) error {
	for {
		record, err := r.next()
		if record == nil {
			return err
		}
		if err := f(record); err != nil {
			return err
		}
	}
}

// eachSaved calls f with the saved records of a partition.
func eachSaved(dir string, t *topic, partition int, f func(*plan.Record) error) error {
	r, err := openPart(dir, t, partition)
	if err != nil {
		return err
	}
	defer r.close()
	return r.each(f)
}
