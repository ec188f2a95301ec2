package rules

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/procs"
)

// TestMain lets the test binary act as `leat rollup`.
func TestMain(m *testing.M) {
	path := os.Getenv("LEAT_CHILD_RULES")
	if path == "" {
		os.Exit(m.Run())
	}
	f, err := Load(path, os.Getenv)
	if err == nil {
		hangups := make(chan os.Signal, 1)
		signal.Notify(hangups, syscall.SIGHUP)
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		err = f.Reloading(hangups).Run(ctx)
		stop()
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// server is a process with a port.
type server struct {
	procs.Process
	t            *testing.T
	address, dir string
	// ready is the page that shows that it has started, and a text on it.
	ready [2]string
}

func newServer(t *testing.T, name string) *server {
	dir := t.TempDir()
	s := &server{Process: procs.Process{Name: name, Log: filepath.Join(dir, "log")}, t: t, address: brokertest.FreeAddress(t), dir: dir}
	t.Cleanup(func() {
		s.Kill()
		log, _ := os.ReadFile(s.Log)
		if t.Failed() {
			t.Logf("the log of %s ends with:\n%s", name, log[max(0, len(log)-4000):])
		}
	})
	return s
}

func (s *server) write(name, text string) string {
	path := filepath.Join(s.dir, name)
	must(s.t, os.WriteFile(path+".new", []byte(text), 0o600))
	must(s.t, os.Rename(path+".new", path))
	return path
}

func (s *server) start() *server {
	must(s.t, s.Start())
	await.True(s.t, s.Name+" has started", func() bool { return strings.Contains(get("http://"+s.address+s.ready[0]), s.ready[1]) })
	return s
}

// startRollup starts `leat rollup` with the token "secret" and the replica label "replica".
func startRollup(t *testing.T, name, bootstrap, rules string) *server {
	s := newServer(t, name)
	path := s.writeRules(rules)
	s.ready = [2]string{"/", "/api/v1/write"}
	s.Command = func() *exec.Cmd {
		cmd := exec.Command(os.Args[0], "--bootstrap", bootstrap, "--data-dir", s.dir, "--http=", "--console=")
		cmd.Env = append(os.Environ(), "LEAT_CHILD_RULES="+path)
		return cmd
	}
	return s.start()
}

func (s *server) writeRules(rules string) (path string) {
	return s.write("rules.yaml", fmt.Sprintf("receive: {listen: %q, token: secret, replica_label: replica}\nsamples: {partitions: 3}\n%s", s.address, rules))
}
