package schedule_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Generated rebuilds change no function, so their corrections only add rows. In this file, each version of a
// program ignores other records. Values are the records' four-digit serial numbers, so newer values sort last.

func sample(top *topology.Topology, name string, version int) *topology.Stream[string, string] {
	keeps := func(value string) bool { return value == "" || int(value[3])%3 != version%3 }
	return top.From(topic(name)).Filter(keeps, topology.Version(version))
}

func newer(a, b string) string { return max(a, b) }

func isNotRound(value string) bool { return !strings.HasSuffix(value, "0") }

const keptFor = 300 * time.Millisecond

var compactedOut = topology.NewTopic("out", serde.String, serde.String, topology.Compacted())

// allowDeletions lets a changed filter delete rows from a stream's output.
func allowDeletions(version int) topology.VersionOption {
	return topology.Version(version).FromRetained()
}

// correctedPrograms write rows to the topic "out".
var correctedPrograms = map[string]func(top *topology.Topology, version int){
	"filtered table": func(top *topology.Topology, version int) {
		sample(top, "a", version).ToTable("rows").Filter(isNotRound).To(topic("out"))
	},
	"stream": func(top *topology.Topology, version int) {
		sample(top, "a", version).To(compactedOut, allowDeletions(version))
	},
	"stream whose correction outlasts a deploy": func(top *topology.Topology, version int) {
		sample(top, "a", min(version, 2)).To(compactedOut, allowDeletions(min(version, 2)))
		top.From(topic("b")).ToTable("rows", topology.Version(version))
	},
	"updates of a table": func(top *topology.Topology, version int) {
		sample(top, "a", version).ToTable("rows").Stream().MapValues(strings.TrimSpace).To(compactedOut)
	},
	"renamed table": func(top *topology.Topology, version int) {
		sample(top, "a", version).ToTable(fmt.Sprint("rows", version)).To(topic("out"))
	},
	"expiring rows": func(top *topology.Topology, version int) {
		sample(top, "a", version).ToTable("rows", topology.TTL(keptFor)).To(topic("out"))
	},
	"join": func(top *topology.Topology, version int) {
		both := func(a, b string) string { return a + " " + b }
		sample(top, "a", version).ToTable("left").Join(sample(top, "b", version).ToTable("right"), both).To(topic("out"))
	},
	"expiring windows": func(top *topology.Topology, version int) {
		const size = 20 * time.Millisecond
		sample(top, "a", version).GroupByKey().Window(topology.Tumbling(size).Grace(0)).Reduce("rows", newer, topology.Retention(keptFor)).
			To(topology.NewTopic("out", serde.Windowed(serde.String, size), serde.String))
	},
	"new output of sessions": func(top *topology.Topology, version int) {
		sessions := top.From(topic("a")).GroupByKey().Window(topology.Session(20*time.Millisecond).Grace(0)).Reduce("rows", newer, topology.Retention(keptFor))
		if version > 1 {
			sessions.To(topology.NewTopic("out", serde.Session(serde.String), serde.String))
		}
	},
	"new output of a versioned table": func(top *topology.Topology, version int) {
		rows := top.From(topic("a")).ToVersionedTable("rows", keptFor)
		if version > 1 {
			rows.To(topic("out"))
		}
	},
	"new output beside an existing one": func(top *topology.Topology, version int) {
		rows := top.From(topic("a")).ToTable("rows")
		rows.To(topic("out"))
		if version > 1 {
			rows.To(topic("added"))
		}
	},
}

// correctedRun writes numbered records to a world.
type correctedRun struct {
	*schedule.World
	random *rand.Rand
	serial int
	now    int64
}

// write writes some records, stepMS apart, and lets the app run in between.
func (r *correctedRun) write(records int, stepMS int64) {
	for range records {
		r.serial++
		r.now += stepMS
		record := at(r.now, strconv.Itoa(r.random.IntN(25)), fmt.Sprintf("%04d", r.serial))
		if r.random.IntN(6) == 0 {
			record.Value = nil
		}
		r.Write([]string{"a", "b"}[r.serial%2], 0, record)
		if r.random.IntN(8) == 0 {
			r.Round()
		}
	}
}

func finalRows(partitions [][]plan.Record) map[string]string {
	rows := map[string]string{}
	for _, r := range slices.Concat(partitions...) {
		rows[string(r.Key)] = string(r.Value)
	}
	maps.DeleteFunc(rows, func(_, value string) bool { return value == "" })
	return rows
}

func checkNeverOlder(t *testing.T, seed uint64, records []plan.Record) {
	t.Helper()
	latest := map[string]string{}
	for _, r := range records {
		for side, serial := range strings.Fields(string(r.Value)) {
			key := fmt.Sprint(side, string(r.Key))
			if serial < latest[key] {
				t.Fatalf("seed %d: key %q went back from %s to %s", seed, r.Key, latest[key], serial)
			}
			latest[key] = serial
		}
	}
}

// isInterleaved reports whether a row from before a serial number follows a later result.
func isInterleaved(records []plan.Record, serial int) bool {
	boundary := fmt.Sprintf("%04d", serial)
	isNew := func(r plan.Record) bool {
		return r.Value != nil && slices.Max(strings.Fields(string(r.Value))) > boundary
	}
	first := slices.IndexFunc(records, isNew)
	return first >= 0 && slices.ContainsFunc(records[first:], func(r plan.Record) bool { return r.Value != nil && !isNew(r) })
}

// checkCorrections deploys three versions in quick succession, and compares the outputs with those of an app that has
// always run the last one. It reports whether new input has overtaken a correction.
func checkCorrections(t *testing.T, plans []*plan.Physical, seed uint64) (interleaved bool) {
	t.Helper()
	w, err := schedule.NewWorld(plans[0], map[string]int32{"a": 1, "b": 1, "out": 1, "added": 1}, seed, schedule.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r := correctedRun{World: w, random: rand.New(rand.NewPCG(seed, 1))}
	w.Start()
	r.write(120, 1)
	w.Settle(0)
	w.Deploy(plans[1])
	r.write(r.random.IntN(30), 1)
	w.Deploy(plans[2])
	lastBefore := r.serial
	writtenBefore := len(w.Topics["out"][0])
	r.write(10, 1)
	if seed%2 == 0 {
		w.Drain()
	}
	r.write(30, 8) // the oldest rows and windows expire
	w.Finish()
	if w.Err() != nil {
		t.Fatalf("seed %d: %v", seed, w.Err())
	}

	input := schedule.Input{Records: map[string][][]plan.Record{"a": w.Topics["a"], "b": w.Topics["b"]}}
	fresh, err := schedule.Run(plans[2], input, 0, schedule.Options{Calm: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, output := range []string{"out", "added"} {
		if got, want := finalRows(w.Topics[output]), finalRows(fresh.Topics[output]); !maps.Equal(got, want) {
			t.Fatalf("seed %d: topic %s has\n%q, want\n%q", seed, output, got, want)
		}
	}
	written := w.Topics["out"][0][writtenBefore:]
	checkNeverOlder(t, seed, written)
	return isInterleaved(written, lastBefore) || isInterleaved(w.Topics["added"][0], lastBefore)
}

func TestCorrectionsConvergeAlongsideInput(t *testing.T) {
	slow.Extra(t)
	for name, program := range correctedPrograms {
		t.Run(name, func(t *testing.T) {
			var plans []*plan.Physical
			for version := 1; version <= 3; version++ {
				plans = append(plans, build(t, func(top *topology.Topology) { program(top, version) }))
			}
			interleaved := false
			for seed := range slow.Rounds[uint64](20, 100) {
				interleaved = checkCorrections(t, plans, seed) || interleaved
			}
			if !interleaved {
				t.Error("the input has always waited for the corrections")
			}
		})
	}
}

func TestDrainAtAStopLeavesCorrectionsToTheNextRun(t *testing.T) {
	former, next := versions(t, func(top *topology.Topology, added bool) {
		rows := top.From(topic("in")).ToTable("rows")
		if added {
			rows.To(topic("out"))
		}
	})
	w := start(t, map[string]int32{"out": 1}, former)
	w.Write("in", 0, at(1, "a", "1"))
	w.Settle(0)
	w.Deploy(next)
	w.Drain()
	expect(t, w, "")
	w.Finish()
	expect(t, w, "1")
}

// An index entry that a scan of the table would add is missing here, so the row expires only if the task scans.
func TestAdoptedTableIsNotScannedForItsTimeToLive(t *testing.T) {
	version := func(n int) *plan.Physical {
		return build(t, func(top *topology.Topology) {
			top.From(topic("in")).ToTable("rows", topology.TTL(keptFor), topology.Version(n)).To(topic("out"))
		})
	}
	w := start(t, map[string]int32{"out": 1}, version(1))
	for n := range int64(10) {
		w.Write("in", 0, at(n, "a", "1"))
		w.Settle(0)
	}
	w.Deploy(version(2))
	for _, store := range w.Deployed.Stores {
		if store.Layout == plan.IndexFormat {
			for i, r := range w.Topics[store.Changelog][0] {
				if isCoverage := string(r.Key) == "m"; !isCoverage {
					w.Topics[store.Changelog][0][i].Value = nil
				}
			}
		}
	}
	w.Write("in", 0, at(1000, "b", "2"))
	w.Finish()
	if finalRows(w.Topics["out"])["a"] == "" {
		t.Error("the task has scanned the table instead of using the rebuild's index")
	}
}

func TestCorrectionWaitsInSuppressOnlyIfItsKeyDoes(t *testing.T) {
	version := func(n int) *plan.Physical {
		return build(t, func(top *topology.Topology) {
			tagged := top.From(topic("in")).MapValues(func(v string) string { return fmt.Sprint(v, n) }, topology.Version(n))
			tagged.ToTable("rows").Suppress("calm", topology.UntilTimeLimit(10*time.Millisecond)).To(topic("out"))
		})
	}
	w := start(t, map[string]int32{"out": 1}, version(1))
	w.Write("in", 0, at(1, "a", "released"))
	w.Write("in", 0, at(50, "b", "held"))
	w.Settle(0)
	w.Deploy(version(2))
	w.Settle(0)
	expect(t, w, "released1 released2")
	w.Write("in", 0, at(100, "c", "later"))
	w.Finish()
	expect(t, w, "released1 released2 held2")
}
