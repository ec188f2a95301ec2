package topology_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// redrive processes the dead letters of the first source of the first sub-topology again.
func (d *driver) redrive() { d.redriveIn(0) }

// redriveIn is like redrive, but for any sub-topology.
func (d *driver) redriveIn(sub int) {
	d.t.Helper()
	letters := d.letters
	d.letters = nil
	if n, err := d.tasks[sub].processor.Process(len(d.tasks[sub].part.Sources), letters); err != nil || n != len(letters) {
		d.t.Fatal(n, err)
	}
	if err := d.settle(); err != nil {
		d.t.Fatal(err)
	}
}

// manyWays is a topology with many paths for a record, on which operators can fail.
func manyWays(fails func(operator string, words ...string) error) *topology.Topology {
	top := topology.New(topology.OnError(topology.DeadLetter("dead")))
	lines := top.From(in)
	lines.To(topology.NewTopic("copy", serde.String, serde.String))
	lines.GroupByKey().Count("lines")
	step := func(name string) func(*topology.Record[string, string]) (string, error) {
		return func(r *topology.Record[string, string]) (string, error) {
			return r.Value + "+" + name, fails(name, r.Value)
		}
	}
	words := lines.FlatMapValues(strings.Fields)
	first := words.MapValuesRecord(step("first"), topology.Named("first"))
	letters := first.FlatMapValues(func(v string) []string { return strings.Split(v, "") })
	second := letters.MapValuesRecord(step("second"), topology.Named("second"))
	second.To(topology.NewTopic("letters", serde.String, serde.String))
	first.To(topology.NewTopic("words", serde.String, serde.String))
	first.GroupByKey().Reduce("longest", func(a, b string) string { return max(a, b) })
	byWord := words.MapRecord(func(r *topology.Record[string, string]) (string, string, error) {
		return r.Value, r.Value, fails("by-word", r.Value)
	}, topology.Named("by-word")).Repartition("words").GroupByKey()
	byWord.Count("words-of").To(topology.NewTopic("counts", serde.String, serde.Int64))
	return top
}

// Whichever operators fail, the output after a redrive matches a failure-free run, with no duplicates.
func TestRedriveEqualsARunWithoutFailures(t *testing.T) {
	run := func(fails func(string, ...string) error, redrives int) []string {
		broken := true
		d := newDriver(t, manyWays(func(operator string, words ...string) error {
			if broken {
				return fails(operator, words...)
			}
			return nil
		}))
		for i := range 20 {
			r := rec(fmt.Sprint("k", i%3), fmt.Sprintf("w%d w%d x%d", i, i+1, i%2), int64(i))
			r.Headers = []plan.Header{{Key: "trace", Value: []byte{byte('a' + i)}}}
			d.send("in", r)
		}
		for i := range redrives {
			broken = i < redrives-1 // only the last redrive succeeds
			for _, letter := range d.letters {
				if _, about := plan.SplitDeadLetter(letter.Headers); string(about[plan.HeaderRedrives]) != fmt.Sprint(i) {
					t.Fatalf("redrive %d meets %q", i, about)
				}
			}
			d.redrive()
		}
		d.commit()
		d.output = slices.DeleteFunc(d.output, func(line string) bool { return strings.HasPrefix(line, "dead: ") })
		slices.Sort(d.output)
		return d.output
	}
	want := run(func(string, ...string) error { return nil }, 0)
	for name, fails := range map[string]func(string, ...string) error{
		"one operator": func(operator string, words ...string) error {
			if operator == "first" && words[0] == "w5" {
				return errors.New("refused")
			}
			return nil
		},
		"elements of elements": func(operator string, words ...string) error {
			if operator == "second" && words[0] != "w" {
				return errors.New("refused")
			}
			return nil
		},
		"everything": func(string, ...string) error { return errors.New("refused") },
	} {
		// A redriven record may fail again further downstream, which takes another redrive.
		for redrives := 1; redrives <= 3; redrives++ {
			if got := run(fails, redrives); !slices.Equal(got, want) {
				t.Errorf("%s, %d redrives: got %d lines, want %d\n%s", name, redrives, len(got), len(want), strings.Join(got, "\n"))
			}
		}
	}
}

// A letter that cannot be processed again is returned with the reason.
func TestLettersThatCannotRunAgain(t *testing.T) {
	d := newDriver(t, manyWays(func(string, ...string) error { return errors.New("refused") }))
	d.send("in", rec("a", "x", 1))
	own := plan.Header{Key: "trace", Value: []byte("7")}
	d.letters[0].Headers = []plan.Header{own, {Key: plan.HeaderOperator, Value: []byte("gone")}, {Key: plan.HeaderError}, {Key: plan.HeaderApp}}
	d.letters = d.letters[:1]
	d.redrive()
	if len(d.letters) != 1 {
		t.Fatalf("%d letters are given back", len(d.letters))
	}
	headers, about := plan.SplitDeadLetter(d.letters[0].Headers)
	if len(headers) != 1 || len(about) != 2 || !strings.Contains(string(about[plan.HeaderError]), `no operator "gone" any more`) {
		t.Errorf("given back with %q and %q", headers, about)
	}
}
