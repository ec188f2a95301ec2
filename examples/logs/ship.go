package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

const (
	// pollEvery is the interval for reading files and finding new ones.
	pollEvery = 250 * time.Millisecond
	// readBytes is the maximum number of bytes to write at once.
	readBytes = 256 << 10
	// lastBytes is the part of a new file that is read.
	lastBytes = 64 << 10
)

// shipper writes new lines of files to a topic.
type shipper struct {
	writer    *stream.Writer[string, string]
	positions *positions
	tails     map[string]*tail
}

// ship writes lines until ctx ends.
func ship(ctx context.Context, r *program.Running) error {
	w := r.App.Writer(lines)
	read, err := loadPositions(filepath.Join(r.DataDir, "positions.json"))
	if err != nil {
		return err
	}
	s := shipper{writer: w, positions: read, tails: map[string]*tail{}}
	defer func() {
		for _, t := range s.tails {
			t.close()
		}
	}()
	for tick := time.Tick(pollEvery); ; {
		if err := s.find(); err != nil {
			return err
		}
		for _, t := range s.tails {
			if err := s.ship(ctx, t); err != nil && ctx.Err() == nil && t.problem != err.Error() {
				t.problem = err.Error()
				r.Config.Logger.Warn().Err(err).Str("file", t.path).Msg("cannot collect the lines of a file; will try again")
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

// find opens new files that match the patterns.
func (s *shipper) find() error {
	for pattern := range strings.SplitSeq(*files, ",") {
		paths, err := filepath.Glob(pattern)
		if err != nil {
			return fmt.Errorf("--files %q: %w", pattern, err)
		}
		for _, path := range paths {
			if path, err = filepath.Abs(path); err != nil {
				return err
			}
			if s.tails[path] != nil {
				continue
			}
			t := &tail{path: path}
			if next, ok := s.positions.next[path]; ok {
				t.offset = next
			} else {
				t.startAtLast(lastBytes)
			}
			s.tails[path] = t
		}
	}
	return nil
}

// ship writes the new lines of a file, and saves its position when the cluster has acknowledged them.
func (s *shipper) ship(ctx context.Context, t *tail) error {
	for ctx.Err() == nil {
		texts, err := t.read(readBytes)
		if err != nil || len(texts) == 0 {
			return err
		}
		records := make([]*topology.Record[string, string], len(texts))
		for i, text := range texts {
			records[i] = &topology.Record[string, string]{Key: t.path, Value: text}
		}
		if err := s.writer.WriteRecords(ctx, records...); err != nil {
			t.close()
			t.offset = s.positions.next[t.path] // read the lines again
			return err
		}
		s.positions.next[t.path] = t.offset
		if err := s.positions.save(); err != nil {
			return fmt.Errorf("save the positions: %w", err)
		}
		t.problem = ""
	}
	return nil
}
