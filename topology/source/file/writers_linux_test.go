package file

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
)

// logWriter writes a log and rotates it.
type logWriter struct {
	pattern string
	// write is called while rotate runs.
	write  func(line string)
	rotate func()
	// survivors is set if rotation can lose lines. It returns the text that is left on disk.
	survivors func() string
}

// check kills an app and its broker in the middle of rotations, and keeps rotating while they are down.
func (w logWriter) check(t *testing.T) {
	var written []string
	write := func() {
		// With 16 bytes per line, no write spans two pages. Otherwise, logrotate can copy half a line.
		written = append(written, fmt.Sprintf("line-%010d", len(written)))
		w.write(written[len(written)-1] + "\n")
	}
	churn := func() {
		for range 3 {
			var writing sync.WaitGroup
			write()
			writing.Go(func() {
				for range 40 {
					for range 10 {
						write()
					}
					time.Sleep(time.Millisecond) // spreads the lines over the rotation and the source's polls
				}
			})
			w.rotate()
			writing.Wait()
		}
	}
	broker := brokertest.FreeAddress(t)
	app := newApp(t, w.pattern, broker)
	awaitNewLine := func() {
		write()
		await.True(t, "the app prints the last line", func() bool {
			if app.Died() {
				t.Fatal(app.LastWords())
			}
			return strings.Contains(readText(t, app.Log), written[len(written)-1]+"\n")
		})
	}
	for range 3 {
		app.Kill()
		churn()
		must(t, app.Start())
		awaitNewLine()
		churn()
	}
	awaitNewLine()

	want := written
	if w.survivors != nil {
		want = strings.Fields(w.survivors())
	}
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	seen := map[string]bool{}
	for r, err := range stream.Read(ctx, stream.Config{Bootstrap: []string{broker}}, copied, stream.UntilEnd()) {
		must(t, err)
		if seen[r.Value] {
			t.Fatalf("%q arrived twice\n%s", r.Value, app.LastWords())
		}
		seen[r.Value] = true
	}
	for _, line := range want {
		if !seen[line] {
			t.Fatalf("%q is missing\n%s", line, app.LastWords())
		}
	}
	if output := readText(t, app.Log); len(seen) > len(written) || strings.Contains(output, "needs attention") {
		t.Fatalf("%d lines arrived, and %d were written\n%s", len(seen), len(written), app.LastWords())
	}
	t.Logf("%d lines were written, %d survived and %d arrived", len(written), len(want), len(seen))
}

// reopener appends to a file, and opens the path again when it is told to, as a server does on SIGHUP.
type reopener struct {
	t    *testing.T
	path string
	mu   sync.Mutex
	file *os.File
}

func newReopener(t *testing.T, path string) *reopener {
	r := &reopener{t: t, path: path}
	r.reopen()
	t.Cleanup(func() { r.file.Close() })
	return r
}

func (r *reopener) reopen() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.file.Close()
	var err error
	r.file, err = os.OpenFile(r.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(r.t, err)
}

func (r *reopener) write(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := r.file.WriteString(line); err != nil {
		r.t.Error(err)
	}
}

func TestWriterLumberjack(t *testing.T) {
	slow.Test(t)
	log := &lumberjack.Logger{Filename: filepath.Join(t.TempDir(), "app.log"), Compress: true}
	defer log.Close()
	write := func(line string) {
		if _, err := io.WriteString(log, line); err != nil {
			t.Error(err)
		}
	}
	logWriter{pattern: log.Filename, write: write, rotate: func() { must(t, log.Rotate()) }}.check(t)
}

// The test takes the kubelet's steps itself, with the kubelet's names and links.
func TestWriterKubeletLayout(t *testing.T) {
	slow.Test(t)
	root := t.TempDir()
	path := filepath.Join(root, "pods", "shop_web_1234", "web", "0.log")
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.Mkdir(filepath.Join(root, "containers"), 0o700))
	must(t, os.Symlink(path, filepath.Join(root, "containers", "web_shop_web-5678.log")))
	runtime := newReopener(t, path)
	clock := time.Date(2026, 1, 31, 14, 5, 0, 0, time.UTC)
	previous := ""
	rotate := func() {
		if previous != "" {
			appendTo(t, previous+".tmp", gzipped(readText(t, previous)))
			must(t, os.Rename(previous+".tmp", previous+".gz"))
			must(t, os.Remove(previous))
		}
		clock = clock.Add(10 * time.Second)
		previous = path + clock.Format(".20060102-150405")
		must(t, os.Rename(path, previous))
		runtime.reopen()
	}
	logWriter{pattern: filepath.Join(root, "containers", "*.log"), write: runtime.write, rotate: rotate}.check(t)
}

func TestRealLogrotate(t *testing.T) {
	root := filepath.Join(thirdparty.Test(t), "logrotate")
	for _, mode := range []string{"create", "copytruncate"} {
		t.Run(mode, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "app.log")
			server := newReopener(t, path)
			w := logWriter{pattern: path, write: server.write}
			directives := "create\ndelaycompress"
			if mode == "copytruncate" {
				directives = mode
				w.pattern += "*"
				w.survivors = func() string { return readAll(t, w.pattern) }
			}
			config := filepath.Join(dir, "config")
			appendTo(t, config, fmt.Sprintf("%s {\nrotate 100\ncompress\n%s\n}\n", path, directives))
			w.rotate = func() {
				cmd := exec.Command(filepath.Join(root, "usr/sbin/logrotate"), "--force", "--state", filepath.Join(dir, "state"), config)
				libraries, _ := filepath.Glob(filepath.Join(root, "usr/lib/*-linux-gnu")) // the pattern is valid
				cmd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(libraries, ":"))
				if output, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%v: %s", err, output)
				}
				server.reopen()
			}
			w.check(t)
		})
	}
}

// readAll returns the uncompressed text of all files that match a pattern.
func readAll(t *testing.T, pattern string) string {
	paths, err := filepath.Glob(pattern)
	must(t, err)
	var all strings.Builder
	for _, path := range paths {
		text := io.Reader(strings.NewReader(readText(t, path)))
		if strings.HasSuffix(path, ".gz") {
			text, err = gzip.NewReader(text)
			must(t, err)
		}
		_, err = io.Copy(&all, text)
		must(t, err)
	}
	return all.String()
}

// Logback rotates by size, with Spring Boot's default names.
func TestRealLogback(t *testing.T) {
	jars := filepath.Join(thirdparty.Test(t), "logback")
	dir := t.TempDir()
	command := thirdparty.Java(jars, "-Dlogback.configurationFile=testdata/logback.xml", "-Ddir="+dir, "testdata/Log.java")
	java := exec.CommandContext(t.Context(), command[0], command[1:]...)
	java.Stderr = t.Output()
	stdin, err := java.StdinPipe()
	must(t, err)
	must(t, java.Start())
	defer java.Wait()
	defer stdin.Close()
	write := func(line string) {
		if _, err := io.WriteString(stdin, line); err != nil {
			t.Error(err)
		}
	}
	logWriter{pattern: filepath.Join(dir, "app.log*"), write: write, rotate: func() {}}.check(t)
	if archives, _ := filepath.Glob(filepath.Join(dir, "*.gz")); len(archives) < 3 {
		t.Errorf("Logback has rotated only %d times", len(archives))
	}
}
