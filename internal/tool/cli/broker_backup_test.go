package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/tool/backup"
)

func TestBackupCommand(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the path is too long for a socket")
	}
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 30))
	file := filepath.Join(t.TempDir(), "backup.tar")
	backUp := func(refusal string) { runLocally(t, brokerCommand(), refusal, "backup", "--data-dir", dir, file) }
	backUp("no broker answers")
	b, err := broker.Start(t.Context(), broker.Config{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	stop, err := backup.Serve(dir, b.Backup)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	backUp("")
	b.Close()
	backUp("starting or stopping")
	if archive, err := os.ReadFile(file); !bytes.Contains(archive, []byte("backup.end")) {
		t.Errorf("the first backup is incomplete or was replaced: %v", err)
	}
	for _, name := range []string{file, filepath.Join(dir, ".control")} {
		if info, err := os.Stat(name); err != nil || info.Mode()&0o077 != 0 {
			t.Errorf("other users can read %s: %v", name, err)
		}
	}
}
