package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/topology/internal/fileformat"
	"github.com/leatlog/leat/topology/sink"
)

// finishIf finishes the partition's files if they are due or already assembled, and returns the resulting checkpoint.
func (p *partition) finishIf(ctx context.Context, isDue func(checkpoint) bool) (checkpoint, error) {
	for {
		c, err := p.load(ctx)
		if err != nil || c.isEmpty() {
			return c, err
		}
		if !c.assembled && !isDue(c) {
			return c, nil
		}
		// If each of the app's timeouts made the work start over, large files would never be finished.
		if err := p.finish(context.WithoutCancel(ctx), c); err != nil && !errors.Is(err, sink.ErrFenced) {
			return c, err
		}
	}
}

// finish takes the files of c through their remaining phases.
func (p *partition) finish(ctx context.Context, c checkpoint) (err error) {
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
	contents := map[string]*io.SectionReader{}
	for folder, parts := range folders {
		name := c.newName()
		files[name] = folder + p.publicName(c, extension)
		contents[p.path(name)], err = scratch.add(func(file io.Writer) error { return format.Merge(file, parts) })
		if err != nil {
			return "", err
		}
	}
	err = transferAll(ctx, contents, p.store.Create)
	if err == nil {
		head, err = p.encode(ctx, c, files)
	}
	if err != nil { // don't let failed attempts pile up on a full disk
		return "", errors.Join(err, p.store.Delete(ctx, slices.Collect(maps.Keys(contents))))
	}
	return head, nil
}

// transferAll calls transfer for each file, several at a time. The first failure cancels the other calls.
func transferAll[T any](ctx context.Context, files map[string]T, transfer func(context.Context, string, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxTransfers)
	for name, file := range files {
		group.Go(func() error { return transfer(ctx, name, file) })
	}
	return group.Wait()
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
	return nil, fmt.Errorf("the archive has unfinished %s files, which this program can't write: "+
		"stop all of the app's processes, and run the previous program with --drain", extension)
}

// publish moves the assembled files of c to their public names, and empties the checkpoint.
func (p *partition) publish(ctx context.Context, c checkpoint) error {
	var files manifest
	if _, err := p.decode(ctx, c, c.head, &files); err != nil {
		return err
	}
	err := transferAll(ctx, files, func(ctx context.Context, private, public string) error {
		if err := p.store.Move(ctx, p.path(private), public); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	if err != nil {
		return err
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
