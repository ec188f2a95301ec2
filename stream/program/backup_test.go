package program_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/tool/backup"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
)

func TestBackUpARunningProgram(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("tar"); err != nil {
		t.Skip(err)
	}
	var archive bytes.Buffer
	ctx, stop := context.WithCancel(t.Context())
	p := program.New("words", countWords(), program.Go(func(ctx context.Context, r *program.Running) error {
		defer stop()
		if err := r.App.Writer(lines).Write(ctx, "", "be"); err != nil {
			return err
		}
		for _, err := range stream.Read(ctx, r.Config, counts) { // the first result
			if err != nil {
				return err
			}
			break
		}
		return backup.Fetch(ctx, r.DataDir, &archive)
	}))
	p.Args = []string{"--data-dir", t.TempDir(), "--http", "", "--listen", "127.0.0.1:0"}
	p.Stderr = io.Discard
	if err := p.Run(ctx); err != nil {
		t.Fatal(err)
	}

	restored := t.TempDir()
	extract := exec.Command("tar", "-xf", "-")
	extract.Dir = filepath.Join(restored, "broker")
	extract.Stdin = &archive
	if err := os.Mkdir(extract.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := extract.CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
	if out, err := run(t, "be", withStdin(countWords()), []string{"--data-dir", restored}); out != "be 2\n" || err != nil {
		t.Errorf("the restored program printed %q, %v, want be 2", out, err)
	}
	// That is what a program finds if the backup was extracted into its data directory, and not into "broker".
	if out, err := run(t, "be", withStdin(countWords()), []string{"--data-dir", extract.Dir}); err == nil || !strings.Contains(err.Error(), "has the files of a broker") {
		t.Errorf("beside the files of the backup, the program printed %q, %v", out, err)
	}
}
