package brokertest_test

import (
	"archive/tar"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
)

// extractArchive extracts an archive that version 0.1.0 wrote while it was running. Its topic orders has the values a, b
// and c. The extraction stops before the first file whose name begins with stopAt, unless stopAt is empty.
func extractArchive(t *testing.T, dir, stopAt string) string {
	t.Helper()
	file, err := os.Open("testdata/archive-0.1.tar.gz")
	noError(t, err)
	defer file.Close()
	archive, err := gzip.NewReader(file)
	noError(t, err)
	for files := tar.NewReader(archive); ; {
		header, err := files.Next()
		if err == io.EOF {
			return dir
		}
		noError(t, err)
		if stopAt != "" && strings.HasPrefix(header.Name, stopAt) {
			return dir
		}
		content, err := io.ReadAll(files)
		noError(t, err)
		name := filepath.Join(dir, header.Name)
		noError(t, os.MkdirAll(filepath.Dir(name), 0o700))
		noError(t, os.WriteFile(name, content, 0o600))
	}
}

func TestAnArchiveMustBeCompleteAndAlone(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "the archive is of a single broker")
	dir := extractArchive(t, t.TempDir(), "")
	b := brokertest.Start(t, brokertest.Dir(dir))
	noError(t, newClient(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("d")}).FirstErr())
	b.Stop()
	b.Restart() // this start finds the files of the first
	want := []string{"a", "b", "c", "d"}
	if got := valuesOf(t, []string{b.Addr()}, "orders", kgo.ReadCommitted(), len(want)); !slices.Equal(got, want) {
		t.Errorf("the restored topic has %q", got)
	}
	b.Stop()

	refuses := func(dir, why string) {
		t.Helper()
		b.Config().DataDir = dir
		if err := b.TryStart(); err == nil || !strings.Contains(err.Error(), why) {
			t.Fatalf("the start returns %v, want %q", err, why)
		}
	}
	refuses(extractArchive(t, dir, ""), "has run there before")
	refuses(extractArchive(t, t.TempDir(), "orders-0"), "only a part of")
}
