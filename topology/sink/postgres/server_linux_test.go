package postgres_test

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/leatlog/leat/internal/testenv/await"
)

// server is a PostgreSQL that listens on a socket in its directory.
type server struct {
	bin, dir, url string
	user          *syscall.Credential // PostgreSQL refuses to run as root
	process       *os.Process
	ended         chan struct{}
}

// shared is the server of all tests, because initdb is slow.
var shared server

func TestMain(m *testing.M) {
	if name := os.Getenv("LEAT_TEST_WRITER"); name != "" {
		fmt.Println(runApp(name, os.Args[1], os.Args[2]))
		os.Exit(1)
	}
	m.Run()
	shared.remove()
}

func (s *server) remove() {
	if s.process != nil {
		_ = s.process.Signal(syscall.SIGQUIT)
		<-s.ended
	}
	_ = os.RemoveAll(s.dir)
}

// database returns the server without tables, or skips the test.
func database(t *testing.T) *server {
	s := &shared
	if s.process == nil {
		s.create(t)
		s.start(t)
	}
	s.query(t, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
	return s
}

func (s *server) create(t *testing.T) {
	s.prepare(t)
	s.run(t, "initdb", "-D", s.dir, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync")
}

// replica starts a server that follows s until the test ends.
func (s *server) replica(t *testing.T) *server {
	r := new(server)
	r.prepare(t)
	t.Cleanup(r.remove)
	r.run(t, "pg_basebackup", "-D", r.dir, "-d", s.url, "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
	must(t, os.Remove(filepath.Join(r.dir, ".s.PGSQL.5432.lock"))) // a copy of that of s
	r.start(t)
	return r
}

// prepare creates the empty directory of a server.
func (s *server) prepare(t *testing.T) {
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(found) == 0 {
		t.Skip("PostgreSQL is not installed: apt-get install postgresql")
	}
	s.dir, err = os.MkdirTemp("/tmp", "leat-postgres-") // another user must reach it
	must(t, err)
	s.bin, s.url = filepath.Dir(found[0]), "user=postgres dbname=postgres port=5432 host="+s.dir
	if os.Getuid() == 0 {
		u, err := user.Lookup("postgres")
		must(t, err)
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		s.user = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		must(t, os.Chown(s.dir, uid, gid))
	}
}

func (s *server) run(t *testing.T, name string, arguments ...string) {
	if out, err := s.command(name, arguments...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
}

func (s *server) command(name string, arguments ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, name), arguments...)
	cmd.Dir, cmd.Env = s.dir, []string{"TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.user, Pdeathsig: syscall.SIGQUIT}
	return cmd
}

// start waits until the server answers. Without synchronous_commit, a kill loses transactions that were acknowledged, as
// a failover does.
func (s *server) start(t *testing.T) {
	launch := func() {
		cmd := s.command("postgres", "-D", s.dir, "-k", s.dir, "-h", "", "--fsync=off", "--synchronous_commit=off", "--dynamic_shared_memory_type=mmap")
		must(t, cmd.Start())
		ended := make(chan struct{})
		s.process, s.ended = cmd.Process, ended
		go func() { _ = cmd.Wait(); close(ended) }()
	}
	launch()
	await.True(t, "PostgreSQL answers", func() bool {
		select {
		case <-s.ended: // it refuses to start while killed processes are still ending
			launch()
		default:
		}
		conn, err := pgx.Connect(t.Context(), s.url)
		return err == nil && conn.Close(t.Context()) == nil
	})
}

// kill ends all processes of the server like kill -9.
func (s *server) kill(t *testing.T) {
	must(t, s.process.Signal(syscall.SIGSTOP)) // so that it neither starts nor reaps children
	children, err := (&process.Process{Pid: int32(s.process.Pid)}).Children()
	for _, child := range children {
		_ = child.Kill() // it may have ended
	}
	must(t, s.process.Kill())
	must(t, err)
	<-s.ended
}

// query runs statements and returns the rows of the last one, like "[[a 1] [b 2]]".
func (s *server) query(t *testing.T, sql string) string {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), s.url)
	must(t, err)
	defer conn.Close(t.Context())
	results, err := conn.PgConn().Exec(t.Context(), sql).ReadAll()
	must(t, err)
	return fmt.Sprintf("%s", results[len(results)-1].Rows)
}

func (s *server) expect(t *testing.T, sql, want string) {
	t.Helper()
	if got := s.query(t, sql); got != want {
		t.Fatalf("%s: got %s, want %s", sql, got, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
