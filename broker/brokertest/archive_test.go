package brokertest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
)

// An archive begins with its marker file. If the extraction was interrupted, the missing partitions would look empty.
func TestArchiveOfVersion01IsRefused(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "the archive is of a single broker")
	b := brokertest.Start(t, brokertest.Dir(t.TempDir()))
	b.Stop()
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, "backup.begin"), nil, 0o600))
	b.Config().DataDir = dir
	if err := b.TryStart(); err == nil || !strings.Contains(err.Error(), "with Leat 0.2 first") {
		t.Errorf("the start returns %v", err)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("the directory has %v, error %v", files, err)
	}
}
