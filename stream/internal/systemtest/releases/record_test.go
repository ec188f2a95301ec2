package releases

import (
	"errors"
	"flag"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
)

var (
	release     = flag.String("release", "", "record this release, such as 0.4, in testdata")
	releaseLeat = flag.String("leat", "leat", "the release's leat command")
	releaseApps = flag.String("apps", os.Args[0], "the test binary with the release's apps")
)

// TestRecord writes a release's archives. It records each app that the release's apps.go.txt lists.
func TestRecord(t *testing.T) {
	if *release == "" {
		t.Skip("-release names no release to record")
	}
	target := recording(filepath.Join("testdata", *release))
	recorded := target.apps(t)
	outputs := expected(newInput())

	r := recorder{t: t, dir: t.TempDir(), logs: t.TempDir()}
	broker := r.startBroker()
	r.createInputs(t)
	for _, app := range recorded {
		r.createOutputs(t, outputs[app])
	}
	r.write(t, processed)
	for _, app := range recorded {
		r.process(app)
	}
	r.write(t, unread)
	r.haltFlight()
	for _, app := range recorded {
		r.feed(app, unread)
		r.checkSoFar(app, outputs[app])
		r.save(app)
	}
	broker.stop()
	if !t.Failed() {
		target.pack(t, r.dir)
	}
}

// A recorder runs a release's programs. They store their data in dir.
type recorder struct {
	cluster
	t         *testing.T
	dir, logs string
}

// A child is a running program of the release.
type child struct {
	t       *testing.T
	command *exec.Cmd
	log     string
	exited  chan struct{}
	err     error // valid once exited is closed
}

func (r *recorder) start(app, path string, arguments ...string) *child {
	log, err := os.CreateTemp(r.logs, app)
	must(r.t, err)
	c := &child{t: r.t, command: exec.CommandContext(r.t.Context(), path, arguments...), log: log.Name(), exited: make(chan struct{})}
	c.command.Env = append(os.Environ(), "LEAT_CHILD_RECORDED="+app)
	c.command.Stdout = log
	c.command.Stderr = log
	must(r.t, c.command.Start())
	must(r.t, log.Close())
	go func() {
		c.err = c.command.Wait()
		close(c.exited)
	}()
	r.t.Cleanup(func() { <-c.exited })
	return c
}

func (c *child) output() string {
	text, err := os.ReadFile(c.log)
	must(c.t, err)
	return string(text)
}

func (c *child) hasExited() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

// await waits for a condition that the child must live to see.
func (c *child) await(what string, condition func() bool) {
	hadFailed := c.t.Failed()
	defer func() {
		if c.t.Failed() && !hadFailed {
			c.t.Log(c.output())
		}
	}()
	await.True(c.t, what, func() bool {
		hasExited := c.hasExited()
		holds := condition()
		if hasExited && !holds {
			c.t.Fatalf("%s exited before %s: %v", c.command, what, c.err)
		}
		return holds
	})
}

func (c *child) wait() {
	c.await("it has succeeded", func() bool { return c.hasExited() && c.err == nil })
}

func (c *child) stop() {
	must(c.t, c.command.Process.Signal(syscall.SIGTERM))
	c.wait()
}

// offers reports whether a program's help mentions a flag.
func (r *recorder) offers(name, path string, arguments ...string) bool {
	help := r.start("tables", path, arguments...)
	<-help.exited
	return strings.Contains(help.output(), name)
}

func (r *recorder) startBroker() *child {
	address := brokertest.FreeAddress(r.t)
	arguments := []string{"broker", "--data-dir", filepath.Join(r.dir, "broker"), "--listen", address, "--admin", brokertest.FreeAddress(r.t)}
	for name, value := range brokerSettings {
		arguments = append(arguments, "--set", name+"="+value)
	}
	if r.offers("-restore-time", *releaseLeat, "broker", "--help") {
		arguments = append(arguments, "--backup", filepath.Join(r.dir, "backup"))
	}
	broker := r.start("broker", *releaseLeat, arguments...)
	broker.await("the broker listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	r.cluster = connect(r.t, address)
	return broker
}

func (r *recorder) run(app string, more ...string) *child {
	return r.start(app, *releaseApps, r.flags(filepath.Join(r.dir, "apps", app), more...)...)
}

func (r *recorder) feed(app string, stage Stage) {
	if feeds[app] != nil {
		r.start(app, *releaseApps, "feed", string(stage), r.address).wait()
	}
}

func (r *recorder) groupIs(app, state string) bool {
	groups, err := r.admin.DescribeGroups(r.t.Context(), app)
	return err == nil && groups[app].State == state
}

// process runs an app until it has committed all of its input.
func (r *recorder) process(app string) {
	running := r.run(app)
	running.await(app+" has joined its group", func() bool { return r.groupIs(app, "Stable") })
	r.feed(app, processed)
	running.await(app+" has caught up", func() bool {
		lag, isKnown := r.lag(r.t, app)
		return isKnown && len(lag) == 0
	})
	running.stop()
}

// haltFlight lets the app "flight" write unread orders to its repartition topics, and fail when it reads them.
func (r *recorder) haltFlight() {
	running := r.run("flight")
	running.await("flight has halted", func() bool { return strings.Contains(running.output(), halted) })
	if err := running.command.Process.Signal(syscall.SIGTERM); !errors.Is(err, os.ErrProcessDone) { // some releases restart the task
		must(r.t, err)
	}
	await.True(r.t, "flight has exited", running.hasExited)
	await.True(r.t, "flight has left its group", func() bool { return r.groupIs("flight", "Empty") })
}

// checkSoFar fails if the release has already written a wrong result, and logs what the recording leaves to do.
func (r *recorder) checkSoFar(app string, outputs map[string]output) {
	written := map[string]int{}
	for name, want := range outputs {
		got := r.read(r.t, name)
		written[name] = len(got)
		for _, d := range want.compare(r.t, got) {
			if d.isFinal {
				r.t.Errorf("%s, %s", outputTopic(name), d.text)
			}
		}
	}
	lag, _ := r.lag(r.t, app)
	r.t.Logf("%s: keys written %v, offsets unread %v", app, written, lag)
}

func (r *recorder) save(app string) {
	if r.offers("-save", *releaseApps, "--help=all") {
		r.run(app, "--save", filepath.Join(r.dir, "savepoints", app)).wait()
	}
}
