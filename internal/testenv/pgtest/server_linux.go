package pgtest

import (
	"cmp"
	"fmt"
	"net"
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

// BinVariable names an environment variable that can hold the directory with PostgreSQL's programs. The default is Debian's.
const BinVariable = "LEAT_TEST_POSTGRES"

// Server is a PostgreSQL server that listens on a Unix socket in its directory.
type Server struct {
	Dir, URL string
	bin      string
	Settings []string            // further arguments of the server
	user     *syscall.Credential // PostgreSQL refuses to run as root
	process  *os.Process
	ended    chan struct{}
}

// New starts a server that runs until the test ends, or skips the test.
func New(t testing.TB) *Server {
	s := new(Server)
	t.Cleanup(s.Remove)
	s.Create(t)
	s.Start(t)
	return s
}

// NewPublisher starts a server with logical replication enabled, listening on the given TCP address. Like [New], it
// may skip the test.
func NewPublisher(t testing.TB, address string) *Server {
	host, port, err := net.SplitHostPort(address)
	must(t, err)
	s := &Server{Settings: []string{"-h", host, "-p", port, "--wal_level=logical"}}
	t.Cleanup(s.Remove)
	s.Create(t)
	s.URL += " port=" + port
	s.Start(t)
	return s
}

// Remove stops the server and deletes its files.
func (s *Server) Remove() {
	if s.process != nil {
		_ = s.process.Signal(syscall.SIGQUIT)
		<-s.ended
	}
	_ = os.RemoveAll(s.Dir)
}

// Create creates the files of a server, or skips the test.
func (s *Server) Create(t testing.TB) {
	s.prepare(t)
	s.run(t, "initdb", "-D", s.Dir, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync")
}

// Replica starts a server that follows s until the test ends. The arguments are passed to pg_basebackup.
func (s *Server) Replica(t testing.TB, arguments ...string) *Server {
	r := &Server{Settings: s.Settings}
	r.prepare(t)
	t.Cleanup(r.Remove)
	r.run(t, "pg_basebackup", append(arguments, "-D", r.Dir, "-d", s.URL, "--write-recovery-conf", "--checkpoint=fast", "--no-sync")...)
	must(t, os.Remove(filepath.Join(r.Dir, ".s.PGSQL.5432.lock"))) // copied from the primary
	r.Start(t)
	return r
}

// prepare creates the empty directory of a server.
func (s *Server) prepare(t testing.TB) {
	found, err := filepath.Glob(filepath.Join(cmp.Or(os.Getenv(BinVariable), "/usr/lib/postgresql/*/bin"), "initdb"))
	if err != nil || len(found) == 0 {
		t.Skip("PostgreSQL is not installed: apt-get install postgresql")
	}
	s.Dir, err = os.MkdirTemp("/tmp", "leat-postgres-") // must be accessible to the postgres user
	must(t, err)
	s.bin = filepath.Dir(found[0])
	s.URL = "user=postgres dbname=postgres port=5432 host=" + s.Dir
	if os.Getuid() == 0 {
		u, err := user.Lookup("postgres")
		must(t, err)
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		s.user = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		must(t, os.Chown(s.Dir, uid, gid))
	}
}

func (s *Server) run(t testing.TB, name string, arguments ...string) {
	if out, err := s.Command(name, arguments...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
}

// Command returns a command that runs one of PostgreSQL's programs.
func (s *Server) Command(name string, arguments ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, name), arguments...)
	cmd.Dir = s.Dir
	cmd.Env = []string{"TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.user, Pdeathsig: syscall.SIGQUIT}
	return cmd
}

// Start starts the server and waits until it answers. synchronous_commit is off, so killing the server loses
// acknowledged transactions, as a failover would.
func (s *Server) Start(t testing.TB) {
	launch := func() {
		cmd := s.Command("postgres", "-D", s.Dir, "-k", s.Dir, "-h", "", "--fsync=off", "--synchronous_commit=off", "--dynamic_shared_memory_type=mmap")
		cmd.Args = append(cmd.Args, s.Settings...)
		must(t, cmd.Start())
		ended := make(chan struct{})
		s.process = cmd.Process
		s.ended = ended
		go func() { _ = cmd.Wait(); close(ended) }()
	}
	launch()
	await.True(t, "PostgreSQL answers", func() bool {
		select {
		case <-s.ended: // PostgreSQL won't start until the killed processes are gone, so retry
			launch()
		default:
		}
		conn, err := pgx.Connect(t.Context(), s.URL)
		return err == nil && conn.Close(t.Context()) == nil
	})
}

// Stop shuts the server down cleanly, so that its replicas receive all of its WAL.
func (s *Server) Stop(t testing.TB) {
	must(t, s.process.Signal(syscall.SIGINT))
	<-s.ended
}

// Kill ends all processes of the server like kill -9.
func (s *Server) Kill(t testing.TB) {
	must(t, s.process.Signal(syscall.SIGSTOP)) // so that it neither starts nor reaps children
	children, err := (&process.Process{Pid: int32(s.process.Pid)}).Children()
	for _, child := range children {
		_ = child.Kill() // it may have ended
	}
	must(t, s.process.Kill())
	must(t, err)
	<-s.ended
}

// Query runs statements and returns the rows of the last one, like "[[a 1] [b 2]]".
func (s *Server) Query(t testing.TB, sql string) string {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), s.URL)
	must(t, err)
	defer conn.Close(t.Context())
	results, err := conn.PgConn().Exec(t.Context(), sql).ReadAll()
	must(t, err)
	return fmt.Sprintf("%s", results[len(results)-1].Rows)
}

// Expect fails the test unless Query returns want.
func (s *Server) Expect(t testing.TB, sql, want string) {
	t.Helper()
	if got := s.Query(t, sql); got != want {
		t.Fatalf("%s: got %s, want %s", sql, got, want)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
