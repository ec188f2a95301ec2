package file

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/topology/source"
)

const (
	pollInterval = 100 * time.Millisecond
	// checkpointBytes is the amount of input between two checkpoints within a file.
	checkpointBytes = 256 << 10
	// stampResolution is the coarsest resolution that file systems use for modification times. A file that was modified
	// more recently than this can change again without getting a new time.
	stampResolution = 2 * time.Second
)

var (
	errRestOfLine = errors.New("this text continues a line that was already read as the file's last line: " +
		"use file.Follow for files that are still being written, or --restart-source if you have replaced a table's file")
	errRestOfRotatedLine = errors.New("this text continues a line that was already read as a rotated file's last line: " +
		"make the writer finish its line before it starts a new file")
)

// reader holds the state of one call to Source.Read on files.
type reader[K, V any] struct {
	src     *Source[K, V]
	out     source.Output[K, V]
	tracker *tracker
	// stored is the position of the last checkpoint.
	stored []byte
	// unfinished records when we started waiting for each rotated file to finish its last line.
	unfinished map[stamp]time.Time
	// missing is the reason why the last pass hasn't caught up, or nil.
	missing error
}

func (r *reader[K, V]) run(ctx context.Context) error {
	r.unfinished = map[stamp]time.Time{}
	held := hold{warn: r.out.Host().Warn}
	defer held.update(nil)
	for {
		began := time.Now()
		err := r.pass(ctx)
		held.update(r.missing)
		switch {
		case errors.Is(err, errRotated):
			err = r.checkpoint()
		case err == nil && !r.src.follow:
			return nil
		case err == nil && r.missing == nil:
			err = r.out.CaughtUp(began)
		}
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollInterval):
		}
	}
}

// pass reads everything that is in the files now.
func (r *reader[K, V]) pass(ctx context.Context) error {
	r.missing = nil
	files, err := r.tracker.scan()
	if errors.Is(err, errTableReplaced) {
		if err := r.out.Clear(time.Time{}); err != nil {
			return err
		}
		r.stored = nil // force a checkpoint, so that the deletions are committed
		files, err = r.tracker.scan()
	}
	if err != nil {
		return err
	}
	hasContent := slices.ContainsFunc(files, func(f *diskFile) bool { return f.stamp.Size > 0 })
	if r.tracker.table && !r.src.follow && !hasContent { // probably a failed export, so the deletions must not be committed
		return fmt.Errorf("%s: %w", r.src.pattern, errNoTableInput)
	}
	r.out.Report("tracked_files", float64(len(files)))
	r.out.Report("lost_files", float64(r.tracker.lost))
	for _, f := range files {
		if f.cursor.Settled {
			continue
		}
		if err := r.readFile(ctx, f, files); err != nil {
			return err
		}
		if err := r.checkpoint(); err != nil {
			return err
		}
	}
	hasInput := slices.ContainsFunc(files, func(f *diskFile) bool { return f.cursor.Offset > 0 })
	if r.tracker.table && !hasInput && r.missing == nil {
		r.missing = fmt.Errorf("%s: %w", r.src.pattern, errNoTableInput)
	}
	return r.checkpoint()
}

// checkpoint stores the cursors if they have changed, so that an idle source commits nothing.
func (r *reader[K, V]) checkpoint() error {
	encoded, err := r.tracker.position().encode()
	if err != nil || bytes.Equal(encoded, r.stored) {
		return err
	}
	r.stored = encoded
	return r.out.Checkpoint(encoded)
}

// readFile reads a file from its cursor to the size that it had in the listing.
func (r *reader[K, V]) readFile(ctx context.Context, f *diskFile, listing []*diskFile) error {
	c := f.cursor
	in := &input[K, V]{src: r.src, out: r.out, name: f.path, path: f.path, decode: r.src.format.newDecoder()}
	if r.src.follow {
		in.name = f.family
	}
	if r.src.format.isCSV() {
		if err := in.rereadHeader(f); err != nil {
			return err
		}
	}
	rest, err := f.open(c.Offset)
	if err != nil {
		return err
	}
	defer rest.Close()
	split := newSplitter(rest, r.src.format.separator)
	split.offset = c.Offset
	split.lines = c.Lines
	split.checksum = c.Checksum
	split.isComplete = func() bool { return r.isComplete(f, listing) }
	if xxhash.Sum64(rest.tail) != c.Tail {
		return errRotated
	}
	if c.Offset == 0 { // there is no tail to check yet, so detect a truncation by the head
		if head, _ := split.in.Peek(len(f.head)); !bytes.Equal(head, f.head) {
			return errRotated
		}
	}
	p := &progress{cursor: c, head: f.head, tail: rest.tail}
	defer p.updateHashes()
	for nextCheckpoint := c.Offset + checkpointBytes; ctx.Err() == nil; {
		e, err := split.next()
		atEnd := err == io.EOF
		switch {
		case errors.Is(err, io.ErrUnexpectedEOF) && r.src.follow && f.age < quietTime:
			return nil // the compressed file is still being written
		case err != nil && !atEnd:
			return fmt.Errorf("read %s after line %d: %w", f.path, c.Lines, err)
		case c.Offset == 0 && r.src.format.isCSV() && hasOnlyCarriageReturns(e.text):
			return fmt.Errorf("%s: %w", f.path, errCarriageReturns) // don't wait for a line ending that will never come
		case atEnd && split.inQuotes.Load():
			c.Behind = true
			r.missing = awaitingQuote(fmt.Sprintf("%s:%d", f.path, e.line))
			return nil
		case atEnd && (len(split.raw) == 0 || !split.isComplete()):
			c.Behind = false
			c.Settled = len(split.raw) == 0 && f.age > stampResolution
			if r.tracker.table && len(split.raw) > 0 {
				r.missing = fmt.Errorf("%s:%d: %w", f.path, e.line, errUnfinishedRow)
			}
			return nil
		}
		if p.inLine() {
			e.mistake = errRestOfLine
			if r.src.follow && f.stage != live {
				e.mistake = errRestOfRotatedLine
			}
		}
		lateLineEnding := p.inLine() && len(e.text) == 0
		if !lateLineEnding {
			if err := in.emit(e); err != nil {
				return err
			}
		}
		p.advance(split)
		if c.Offset >= nextCheckpoint {
			nextCheckpoint = c.Offset + checkpointBytes
			c.Behind = true
			p.updateHashes()
			if err := r.checkpoint(); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// isComplete reports whether a file's last line counts although it has no line ending. A writer can finish the line even
// after its file was renamed. A name such as app.log.2026-01-31 can also belong to the current file, so only a newer
// file shows that the writer has moved on.
func (r *reader[K, V]) isComplete(f *diskFile, listing []*diskFile) bool {
	if !r.src.follow || f.stage == compressed {
		return true
	}
	if f.stage == live || !slices.ContainsFunc(listing, f.isSucceededBy) {
		return false
	}
	since, waiting := r.unfinished[f.stamp]
	if !waiting {
		maps.DeleteFunc(r.unfinished, func(old stamp, _ time.Time) bool { return old.Inode == f.stamp.Inode })
		r.unfinished[f.stamp] = time.Now()
	}
	return waiting && time.Since(since) > quietTime
}

// rereadHeader passes a CSV file's header to the decoder, if the cursor is already beyond it.
func (in *input[K, V]) rereadHeader(f *diskFile) error {
	all, err := f.open(0)
	if err != nil {
		return err
	}
	defer all.Close()
	for split := newSplitter(io.LimitReader(all, f.cursor.Offset), in.src.format.separator); ; {
		e, err := split.next()
		if err != nil && err != io.EOF {
			return fmt.Errorf("read the header of %s: %w", f.path, err)
		}
		if len(e.text) > 0 || err == io.EOF {
			in.restoreHeader(e.text)
			return nil
		}
	}
}

// progress moves a cursor through a file. Hashing after every line would be slow, so call updateHashes before you use the cursor.
type progress struct {
	cursor *cursor
	// head is the start of the file, and tail ends at the cursor.
	head, tail []byte
}

// advance moves the cursor past the splitter's last entry.
func (p *progress) advance(s *splitter) {
	if p.cursor.Offset == 0 {
		p.cursor.First = prefixOf(p.head, s.offset)
	}
	p.cursor.Offset = s.offset
	p.cursor.Lines = s.lines
	p.cursor.Checksum = s.checksum
	if len(p.tail) > bufferBytes {
		p.tail = append(p.tail[:0], lastBytes(p.tail)...)
	}
	p.tail = append(p.tail, lastBytes(s.raw)...)
}

func (p *progress) updateHashes() {
	if p.cursor.Offset > 0 {
		p.cursor.Head = prefixOf(p.head, p.cursor.Offset)
	}
	p.cursor.Tail = xxhash.Sum64(lastBytes(p.tail))
}

// inLine reports whether the cursor follows a line that had no line ending when it was read.
func (p *progress) inLine() bool { return len(p.tail) > 0 && p.tail[len(p.tail)-1] != '\n' }
