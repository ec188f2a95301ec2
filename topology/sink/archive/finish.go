package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/fileformat"
	"github.com/leatlog/leat/topology/sink"
)

// finishIf finishes the partition's files if they are due or already assembled, and returns the resulting checkpoint.
//
// Large files can take longer than the app allows for one call. If each attempt started over, they would never be
// finished. So the work continues when ctx ends, and the next call waits for it.
func (p *partition) finishIf(ctx context.Context, isDue func(checkpoint) bool) (checkpoint, error) {
	for {
		c, err := p.load(ctx)
		if err != nil || c.isEmpty() {
			return c, err
		}
		if !c.assembled && !isDue(c) {
			return c, nil
		}
		finished := p.finishing.DoChan("", func() (any, error) { return nil, p.finish(context.WithoutCancel(ctx), c) })
		select {
		case result := <-finished:
			if result.Err != nil && !errors.Is(result.Err, sink.ErrFenced) {
				return c, result.Err
			}
		case <-ctx.Done():
			return c, fmt.Errorf("files with %d bytes are still being finished: %w", c.size, ctx.Err())
		}
	}
}

// finish takes the files of c through their remaining phases.
func (p *partition) finish(ctx context.Context, c checkpoint) (err error) {
	defer plan.Catch(&err) // a format may panic on a damaged part
	if err := p.archive.finishers.Acquire(ctx, 1); err != nil {
		return err
	}
	defer p.archive.finishers.Release(1)

	if !c.assembled {
		next := c
		next.assembled = true
		next.head, err = p.assemble(ctx, c)
		if err != nil {
			return err
		}
		if err := p.commit(ctx, c, next); err != nil {
			return err
		}
		c = next
	}
	return p.publish(ctx, c)
}

// assemble merges the chunks of c into one private file for each folder, and returns the name of their manifest.
func (p *partition) assemble(ctx context.Context, c checkpoint) (head string, err error) {
	scratch, err := newScratch(p.store.scratchDir())
	if err != nil {
		return "", err
	}
	defer scratch.discard()
	folders, extension, err := p.download(ctx, c, scratch)
	if err != nil {
		return "", err
	}
	format, err := p.archive.formatFor(extension)
	if err != nil {
		return "", err
	}

	files := manifest{}
	var created []string
	defer func() {
		if err != nil { // don't let failed attempts pile up on a full disk
			err = errors.Join(err, p.store.Delete(ctx, created))
		}
	}()
	for folder, parts := range folders {
		content, err := scratch.add(func(file io.Writer) error { return format.Merge(file, parts) })
		if err != nil {
			return "", err
		}
		name, err := p.create(ctx, c, content)
		if err != nil {
			return "", err
		}
		created = append(created, p.path(name))
		files[name] = folder + p.publicName(c, extension)
	}
	return p.encode(ctx, c, files)
}

// download copies the parts of c to scratch, one chunk at a time. It returns each folder's parts in record order.
func (p *partition) download(ctx context.Context, c checkpoint, scratch scratch) (folders map[string][]*io.SectionReader, extension string, err error) {
	folders = map[string][]*io.SectionReader{}
	for name := c.head; name != ""; {
		var next chunk
		if _, err := p.decode(ctx, c, name, &next); err != nil {
			return nil, "", err
		}
		for _, part := range slices.Backward(next.Parts) {
			copied, err := scratch.add(func(file io.Writer) error {
				_, err := file.Write(part.Data)
				return err
			})
			if err != nil {
				return nil, "", err
			}
			folders[part.Folder] = append(folders[part.Folder], copied)
		}
		extension = next.Extension
		name = next.Previous
	}
	for _, parts := range folders {
		slices.Reverse(parts)
	}
	return folders, extension, nil
}

// formatFor returns the format that can merge chunks, which an earlier version of the program may have written.
func (a *archive) formatFor(extension string) (fileformat.Format, error) {
	for _, format := range []fileformat.Format{a.format, jsonLines{}} {
		if format.Extension() == extension {
			return format, nil
		}
	}
	return nil, fmt.Errorf("the archive has unfinished %s files, which this program can't write: start the previous program, "+
		"and let it finish them by stopping it", extension)
}

// publish moves the assembled files of c to their public names, and empties the checkpoint.
func (p *partition) publish(ctx context.Context, c checkpoint) error {
	var files manifest
	if _, err := p.decode(ctx, c, c.head, &files); err != nil {
		return err
	}
	for private, public := range files {
		if err := p.store.Move(ctx, p.path(private), public); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	next := emptyAt(c.position)
	if err := p.commit(ctx, c, next); err != nil {
		return err
	}
	return p.sweep(ctx, next)
}

// scratch is a temporary file, which keeps the records out of memory while files are assembled.
type scratch struct{ file *os.File }

func newScratch(dir string) (scratch, error) {
	file, err := os.CreateTemp(dir, "leat-archive-")
	if err != nil {
		return scratch{}, err
	}
	// Without a name, the file also disappears if the process is killed.
	if err := os.Remove(file.Name()); err != nil {
		return scratch{}, errors.Join(err, file.Close())
	}
	return scratch{file}, nil
}

// add appends what write writes, and returns a reader for those bytes.
func (s scratch) add(write func(io.Writer) error) (*io.SectionReader, error) {
	start, err := s.file.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	if err := write(s.file); err != nil {
		return nil, err
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	return io.NewSectionReader(s.file, start, end-start), err
}

func (s scratch) discard() { _ = s.file.Close() } // nothing in the file is needed anymore
