package archive

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
)

// checkpointV02 is a checkpoint of Leat 0.2, which appended JSON lines to one file in the partition's directory.
type checkpointV02 struct {
	text           string
	from, position int64
	// file is "none" if there is no file. Only its first size bytes are committed. If it is complete, it may already have
	// been moved to its public name.
	file     string
	size     int64
	complete bool
}

func parseV02(text string) (c checkpointV02, ok bool) {
	const format = checkpointPrefix + "%d,from=%d,size=%d,began=%d,complete=%t,file=%s"
	c.text = text
	_, err := fmt.Sscanf(text, format, &c.position, &c.from, &c.size, new(int64), &c.complete, &c.file)
	return c, err == nil
}

// isFileOfV02 reports whether an object's name lacks an [objectPrefix].
func isFileOfV02(name string) bool { return !strings.Contains(name, ".") }

// convert replaces c with a checkpoint whose file is ready to be published. That also fences the processes of 0.2, which
// can't parse the new checkpoint.
func (c checkpointV02) convert(ctx context.Context, d directory, partition string) (next checkpoint, err error) {
	next = emptyAt(c.position)
	if c.file != "none" {
		next.from = c.from
		next.assembled = true
		next.head, err = c.assemble(ctx, d, objects{d, partition}, next)
		if err != nil {
			return next, err
		}
	}
	return next, d.swap(ctx, partition, c.text, next.String())
}

// assemble returns the name of a manifest for the file of c.
func (c checkpointV02) assemble(ctx context.Context, d directory, o objects, next checkpoint) (head string, err error) {
	name := c.file
	if !c.complete { // copy the file, because a suspended process of 0.2 may still append to it
		file, err := os.Open(d.path(o.path(c.file)))
		if err != nil {
			return "", err
		}
		defer file.Close()
		if _, err := file.ReadAt(make([]byte, 1), c.size-1); err != nil {
			return "", fmt.Errorf("file %s must have %d bytes (%w): restore it", file.Name(), c.size, err)
		}
		name = next.newName()
		if err := d.Create(ctx, o.path(name), io.NewSectionReader(file, 0, c.size)); err != nil {
			return "", err
		}
	}
	return o.encode(ctx, next, manifest{name: o.publicName(next, jsonLines{}.Extension())})
}
