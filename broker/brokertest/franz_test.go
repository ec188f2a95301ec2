package brokertest_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// testVerdict is a line of `go test -v` about a test or one of its parts.
var testVerdict = regexp.MustCompile(`(?m)^ *--- (PASS|FAIL|SKIP): (\S+)`)

// testLine is a line that a test writes about itself.
var testLine = regexp.MustCompile(`(?m)^ *\S+_test\.go:\d+: .*$`)

// remarks identifies output lines that aren't failures, such as timings, cleanup and skips.
var remarks = []string{" completed in ", ": deleting ", ": unable to delete ", ": FAILED TESTING ", " does not support ", ", skipping ", ": writes ",
	"broker still takes produce v2"}

// excuses lists the failures that a badly timed kill may cause. kgo reports these errors and recovers from them, but
// its tests treat any error as fatal.
var excuses = []string{
	// The connection of a consumer ended while it joined a group.
	"poll got unexpected errs: [{ 0 unable to join group session: ",
	// A test that asks the broker only once has done so between the kill and the restart.
	"unable to request api versions: unable to dial: ",
	// kgo's own answer, not a broker's: a commit was under way while the coordinator was dead,
	// and meanwhile the member was told to give up partitions that are in it.
	"unable to commit: REBALANCE_IN_PROGRESS: ",
}

// complaints returns the lines that say why tests fail.
func complaints(out []byte) (lines []string) {
	for _, line := range testLine.FindAll(out, -1) {
		if text := string(line); !slices.ContainsFunc(remarks, func(r string) bool { return strings.Contains(text, r) }) {
			lines = append(lines, text)
		}
	}
	return lines
}

// TestFranz runs franz-go's own tests of kgo, unmodified, against a broker, against a cluster of LEAT_TEST_NODES nodes, or
// against the Apache Kafka that LEAT_TEST_KAFKA names. Each one is a subtest, so -run TestFranz/TestPing selects one.
//
// The variables of franz-go apply: KGO_TEST_RECORDS is the number of records, half a million by default, and
// KGO_TEST_CHAOS=1 breaks connections.
func TestFranz(t *testing.T) {
	thirdparty.Test(t)
	folder, binary := buildTests(t, "github.com/twmb/franz-go", "pkg/kgo")
	address := os.Getenv("LEAT_TEST_KAFKA")
	if address == "" {
		address = brokertest.Start(t).Addr()
	}
	testFranz(t, folder, binary, address, false)
}

// TestKillsDuringFranz is TestFranz with a broker that is killed and restarted every five seconds. Of a cluster, each
// node is killed in turn, one every 20 seconds. A test or part that a kill ends early, for one of the excuses, has to pass in one of
// three tries.
//
// It leaves out the consumers of KIP-848 that have no transactions. A kill can lose the response with their new epoch, and they cannot commit
// then. The protocol lets the next consumer read these records again, but their test fails or never ends.
func TestKillsDuringFranz(t *testing.T) {
	thirdparty.Test(t)
	folder, binary := buildTests(t, "github.com/twmb/franz-go", "pkg/kgo")
	if nodes() == 1 {
		b := brokertest.Start(t)
		address := b.Addr()
		again(t, 5*time.Second, func() {
			b.Kill()
			b.Restart()
		})
		testFranz(t, folder, binary, address, true)
		return
	}
	c := brokertest.StartCluster(t, nodes())
	address := strings.Join(c.Addrs(), ",")
	next := -1
	again(t, 20*time.Second, func() {
		next = (next + 1) % c.Size()
		c.Node(next).Kill()
		c.Restart(next)
	})
	testFranz(t, folder, binary, address, true)
}

func testFranz(t *testing.T, folder, binary, address string, killed bool) {
	environment := append(os.Environ(), "KGO_SEEDS="+address, fmt.Sprint("KGO_TEST_RF=", min(nodes(), 3)), "KGO_LOG_LEVEL=none")
	_, pattern, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	skip := ""
	if killed {
		skip = "TestGroupETL/.*/848"
	}
	passed := map[string]bool{}
	for tries := 1; ; tries++ {
		out, err := runFranz(folder, binary, environment, pattern, skip)
		var failed []string // of a test with parts, only these
		for _, v := range testVerdict.FindAllSubmatch(out, -1) {
			switch verdict, name := string(v[1]), string(v[2]); {
			case verdict == "FAIL":
				failed = append(slices.DeleteFunc(failed, func(n string) bool { return n == wholeTest(name) }), name)
			case !passed[name]:
				passed[name] = true
				t.Run(name, func(t *testing.T) {
					if verdict == "SKIP" {
						t.Skip()
					}
				})
			}
		}
		excused := killed && len(failed) > 0 && isExcused(out)
		open := slices.DeleteFunc(slices.Clone(failed), func(name string) bool { return passed[name] })
		switch {
		case err == nil && len(passed) > 0, excused && len(open) == 0:
			return
		case !excused || tries == 3:
			t.Fatalf("%v: failed: %v\n%s\n%s", err, failed, strings.Join(complaints(out), "\n"), tail(out))
		}
		t.Logf("a kill came at a bad moment for %v, which run again:\n%s", open, strings.Join(complaints(out), "\n"))
		for i, name := range open { // the tests of franz-go wait for ever if four of their parts are left out
			open[i] = wholeTest(name)
		}
		pattern = "^(" + strings.Join(open, "|") + ")$"
	}
}

// wholeTest returns the name of the test that a part belongs to.
func wholeTest(part string) string { name, _, _ := strings.Cut(part, "/"); return name }

// runFranz runs tests and returns what they print.
func runFranz(folder, binary string, environment []string, pattern, skip string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 40*time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, binary, "-test.v", "-test.timeout", "40m", "-test.run", pattern, "-test.skip", skip)
	c.Dir = folder
	c.Env = environment
	return c.CombinedOutput()
}

// isExcused reports whether there are excuses for all that the tests have complained of.
func isExcused(out []byte) bool {
	why := complaints(out)
	return len(why) > 0 && !bytes.Contains(out, []byte("\npanic: ")) && !slices.ContainsFunc(why, func(line string) bool {
		return !slices.ContainsFunc(excuses, func(excuse string) bool { return strings.Contains(line, excuse) })
	})
}

// again kills, and starts again, every so often until the test ends.
//
// After each tenth kill it pauses. A coordinator that starts gives each member a new session, as in Kafka. So a member whose request to leave
// was lost would never expire, and its group would wait for ever.
func again(t *testing.T, every time.Duration, kill func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	t.Cleanup(func() {
		close(done)
		<-ended
	})
	go func() {
		defer close(ended)
		const longerThanASession = 25 * time.Second
		for kills, wait := 1, every; ; kills++ {
			select {
			case <-time.After(wait):
				kill()
				if kills%10 == 0 {
					wait = longerThanASession
				} else {
					wait = every
				}
			case <-done:
				t.Logf("%d kills", kills)
				return
			}
		}
	}()
}
