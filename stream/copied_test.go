package stream_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
)

// Processes started from copies of one state directory share an ID, and would fence each other forever. All but one
// must pick a new ID, without losing or double-counting records.
func TestCopiesOfAStateDirectory(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("lines", 4), c.topic("counts", 4)
	p := wordCount(t, in, out)
	r := c.reader(out)
	got := newCounts()
	dirs := []string{t.TempDir(), filepath.Join(t.TempDir(), "copy"), filepath.Join(t.TempDir(), "copy")}
	var reported atomic.Int64
	start := func(dir string) *running {
		return c.start(p, func(cfg *stream.Config) {
			cfg.StateDir = dir
			cfg.OnError = func(err error) {
				if strings.Contains(err.Error(), "copy of the state directory") {
					reported.Add(1)
				}
			}
		})
	}
	app := start(dirs[0])
	c.produce(in, lines("wN", 100)...)
	got.reach(r, 10, tenWords...)
	app.stopped()
	for _, dir := range dirs[1:] {
		if err := os.CopyFS(dir, os.DirFS(dirs[0])); err != nil {
			t.Fatal(err)
		}
	}
	apps := []*running{start(dirs[0]), start(dirs[1])}
	for i := range int64(5) {
		c.produce(in, lines("wN", 100)...)
		got.reach(r, 20+10*i, tenWords...)
		if i == 2 {
			apps = append(apps, start(dirs[2]))
		}
	}
	eventually(t, func() error {
		return differ(dirs)
	})
	c.produce(in, lines("wN", 100)...)
	got.reach(r, 70, tenWords...)
	for word, n := range got.latest {
		if n != 70 {
			t.Errorf("%s was counted to %d", word, n)
		}
	}
	if reported.Load() == 0 {
		t.Error("nothing was reported")
	}
	for _, app := range apps {
		app.stopped()
	}
}

// differ returns an error unless each directory has a distinct process ID.
func differ(dirs []string) error {
	ids := make(map[string]string)
	for _, dir := range dirs {
		id, err := os.ReadFile(filepath.Join(dir, "process.id"))
		if err != nil {
			return err
		}
		if other, taken := ids[string(id)]; taken {
			return fmt.Errorf("%s and %s have the id %s", other, dir, id)
		}
		ids[string(id)] = dir
	}
	return nil
}
