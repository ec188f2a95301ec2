package program_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/archive"
)

// archiveTarget has the methods of an archive that the app uses in these tests.
type archiveTarget interface {
	sink.Target[string, string]
	sink.Lister
	Location() string
	Leave(context.Context, string, sink.Partition) (int64, error)
}

// failsToClose is an archive that doesn't finish its files, as if its process were killed.
type failsToClose struct{ archiveTarget }

var errNotFinished = errors.New("the files are not finished")

func (failsToClose) Close() error { return errNotFinished }

// archiving returns a topology with a sink. A nil target leaves the sink out.
func archiving(target sink.Target[string, string]) *topology.Topology {
	top := topology.New()
	in := top.From(text("in"))
	in.To(text("out"))
	if target != nil {
		in.ToSink("files", target)
	}
	return top
}

// expectArchived checks the values in a directory's finished files.
func (c *recorded) expectArchived(dir string, want ...string) {
	c.t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.jsonl"))
	c.must(err)
	var values []string
	for _, name := range names {
		content, err := os.ReadFile(name)
		c.must(err)
		for line := range strings.Lines(string(content)) {
			var row struct{ Value string }
			c.must(json.Unmarshal([]byte(line), &row))
			values = append(values, row.Value)
		}
	}
	slices.Sort(values)
	if !slices.Equal(values, want) {
		c.t.Errorf("%s has %q, want %q", dir, values, want)
	}
}

// leaveUnfinished archives the input, but doesn't finish the files. A script must learn that from the exit status.
func (c *recorded) leaveUnfinished(ctx context.Context, dir string) {
	c.t.Helper()
	target := failsToClose{archive.To[string, string](dir).(archiveTarget)}
	if _, _, err := c.run(ctx, archiving(target), "--until-end"); !errors.Is(err, errNotFinished) {
		c.t.Errorf("--until-end returns %v", err)
	}
	c.awaitMarkers()
}

// expectWarning checks that --plan says how to finish a directory's files.
func (c *recorded) expectWarning(ctx context.Context, top *topology.Topology, dir string) {
	c.t.Helper()
	stdout, _, err := c.run(ctx, top, "--plan")
	c.must(err)
	if text := strings.Join(strings.Fields(stdout), " "); !strings.Contains(text, dir) || !strings.Contains(text, "run the previous program with --drain") {
		c.t.Errorf("--plan prints\n%s", stdout)
	}
}

func TestArchiveIsMovedAndRemoved(t *testing.T) {
	c := newRecorded(t)
	first, second := t.TempDir(), t.TempDir()
	into := func(dir string) *topology.Topology { return archiving(archive.To[string, string](dir)) }

	// archiveNext archives one more record. Without one, the app would wait only briefly for the sink.
	archiveNext := func(value, dir string) {
		c.write("in", true, "1 a "+value)
		c.deploy(into(dir))
	}

	c.write("in", true, "1 a 1")
	c.leaveUnfinished(t.Context(), first)
	c.expectWarning(t.Context(), into(second), first)
	archiveNext("2", second)
	c.expectArchived(first, "1")
	c.expectArchived(second, "2")
	archiveNext("3", first)
	c.expectArchived(first, "1", "3")

	c.write("in", true, "1 a 4")
	c.leaveUnfinished(t.Context(), first)
	c.expectWarning(t.Context(), archiving(nil), first)
	c.deploy(archiving(nil))
	_, _, err := c.run(t.Context(), into(first), "--drain") // follow the advice
	c.must(err)
	c.expectArchived(first, "1", "3", "4")
	archiveNext("5", first)

	// A directory that is moved with its positions continues. One that has lost them isn't mistaken for a new location.
	moved := filepath.Join(t.TempDir(), "moved")
	c.must(os.Rename(first, moved))
	archiveNext("6", moved)
	c.expectArchived(moved, "1", "3", "4", "5", "6")
	c.must(os.RemoveAll(moved))
	archiveNext("7", moved)
	c.expectArchived(moved, "3", "4", "5", "6", "7")
}

// losesAnswer is an archive whose first batch is stored, although the app never learns that.
type losesAnswer struct {
	failsToClose
	stop func()
}

func (l losesAnswer) Write(ctx context.Context, b sink.Batch[string, string]) error {
	if err := l.failsToClose.Write(ctx, b); err != nil || len(b.Records) == 0 {
		return err
	}
	l.stop()
	<-ctx.Done()
	return ctx.Err()
}

func TestBatchInFlightAtAMoveIsArchivedOnce(t *testing.T) {
	c := newRecorded(t)
	first, second := t.TempDir(), t.TempDir()
	c.write("in", true, "1 a 1")
	ctx, stop := context.WithCancel(t.Context())
	target := losesAnswer{failsToClose{archive.To[string, string](first).(archiveTarget)}, stop}
	_, _, _ = c.run(ctx, archiving(target)) // fails, as a killed process would
	c.awaitMarkers()

	c.write("in", true, "1 a 2")
	c.deploy(archiving(archive.To[string, string](second)))
	c.expectArchived(first, "1")
	c.expectArchived(second, "2")
}

// withoutLocation is an archive that doesn't tell the app where it writes, as in Leat 0.2.
type withoutLocation struct {
	sink.Target[string, string]
	io.Closer
}

func TestArchiveDoesNotMoveInTheUpgradeFromV02(t *testing.T) {
	c := newRecorded(t)
	first, second := t.TempDir(), t.TempDir()
	c.write("in", true, "1 a 1")
	old := archive.To[string, string](first)
	c.deploy(archiving(withoutLocation{old, old.(io.Closer)}))

	c.write("in", true, "1 a 2")
	ctx, stop := context.WithCancel(t.Context())
	p := program.New("app", archiving(archive.To[string, string](second)))
	p.Args = []string{"--bootstrap", c.addr, "--data-dir", c.dir, "--http", ""}
	p.Stderr = stopsAt{"upgrade with the previous directory", stop}
	c.must(p.Run(ctx))
	c.awaitMarkers()
	c.expectArchived(second)

	c.write("in", true, "1 a 3")
	c.deploy(archiving(archive.To[string, string](first))) // follow the advice
	c.write("in", true, "1 a 4")
	c.deploy(archiving(archive.To[string, string](second)))
	c.expectArchived(first, "1", "2", "3")
	c.expectArchived(second, "4")
}

// stopsAt is a log that stops the program once it has a text.
type stopsAt struct {
	text string
	stop func()
}

func (s stopsAt) Write(line []byte) (int, error) {
	if strings.Contains(string(line), s.text) {
		s.stop()
	}
	return len(line), nil
}
