package badger

import (
	"archive/zip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// oldImage returns a store with two databases and a saved buffer. The first database also has an expired row, a row that
// the second one deletes, and a value log.
func oldImage(t *testing.T) image {
	archive, err := zip.OpenReader("testdata/databases.zip")
	must(t, err)
	defer archive.Close()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, archive))
	rows := storetest.Model{"c": "new", "d": strings.Repeat("d", 1000), "e": "buffered", "large": strings.Repeat("x", 70_000), "z": "kept"}
	return image{dir: dir, position: 42, rows: rows}
}

func TestDatabasesAreConvertedOnce(t *testing.T) {
	t.Parallel()
	i := oldImage(t)
	b, log := open(t, i.dir)
	for range 2 {
		e := openStore(t, b)
		storetest.MustEqual(t, e, i.rows)
		if strings.Count(log.String(), "converting") != 2 || countRunsOnDisk(t, e) != 2 {
			t.Errorf("%d runs are on disk, and the log is %q", countRunsOnDisk(t, e), log)
		}
		must(t, e.Close())
	}
}

func TestConversionContinuesAfterAFullDisk(t *testing.T) {
	t.Parallel()
	i := oldImage(t)
	firstRun := runDir(filepath.Join(i.dir, "0_0", storetest.Spec.Name), 1)
	b, err := New(Config{Dir: i.dir, diskSpace: func(string) (free, size int64, _ error) {
		if _, err := os.Stat(firstRun); err == nil {
			free = 1 << 40
		}
		return free, 1 << 40, nil
	}})
	must(t, err)
	if _, err := b.Open(t.Context(), "0_0", storetest.Spec); !errors.Is(err, state.ErrNoSpace) {
		t.Fatalf("open = %v, want ErrNoSpace", err)
	}
	must(t, b.Close())
	if rebuilt, log := i.reopen(t, "half converted", func(string) {}); rebuilt || strings.Count(log, "converting") != 1 {
		t.Errorf("rebuilt: %v, log: %q", rebuilt, log)
	}
}

func TestDamagedDatabaseIsNotConverted(t *testing.T) {
	t.Parallel()
	rebuilt, log := oldImage(t).reopen(t, "flipped", func(store string) { flip(t, filepath.Join(runDir(store, 1), "000001.sst"), 100) })
	if !rebuilt {
		t.Errorf("the store wasn't rebuilt: %s", log)
	}
}
