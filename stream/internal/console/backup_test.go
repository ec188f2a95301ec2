package console

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
)

func TestTheBackupIsShown(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := newFixture(t, brokertest.Set("backup.url", dir))
	await.True(t, "the cluster page to show the backup", func() bool {
		page := f.text("/cluster")
		return strings.Contains(page, dir) && strings.Contains(page, "Up to date")
	})
	if page := f.text("/"); !strings.Contains(page, "Backup age") {
		t.Errorf("the overview lacks the backup's age: %s", page)
	}
}
