package deploy

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leatlog/leat/stream/internal/manifest"
)

// TestDecideScripts runs the files in testdata/decide. Each file is the life of one app. The commands are:
//
//	start                  starts a new app with the program that follows, see [scriptProgram]
//	deploy                 shows what each pass decides about a program, and deploys it unless it is refused
//	plan                   is like deploy, but changes nothing
//	plan delay=A after=B   runs pass A directly after pass B, to show why the real order is needed
//	expire topic=T         lets retention delete a topic's oldest records
//
// The app processes some input after each start and deploy. To update the expected output, run the test with -rewrite.
func TestDecideScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/decide", func(t *testing.T, path string) { datadriven.RunTest(t, path, new(scriptedApp).run) })
}

func TestEveryPassHasAnEffectInSomeScript(t *testing.T) {
	paths, err := filepath.Glob("testdata/decide/*")
	if err != nil {
		t.Fatal(err)
	}
	var scripts []byte
	for _, path := range paths {
		script, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		scripts = append(scripts, script...)
	}
	for _, p := range passes() {
		if !strings.Contains(string(scripts), "\n"+p.name+":\n") {
			t.Errorf("no script shows the pass %q: add one to testdata/decide", p.name)
		}
	}
}

// scriptedApp is what the cluster knows about a script's app.
type scriptedApp struct {
	running *manifest.Manifest
	history History
}

func (a *scriptedApp) run(t *testing.T, d *datadriven.TestData) string {
	switch d.Cmd {
	case "start":
		a.history = History{Losses: map[string]Loss{}}
		program := describeScript(t, d.Input)
		a.record(t, NewChange(program.FirstPredecessor(nil), program).Succeed(nil))
		return ""
	case "expire":
		var topic string
		d.ScanArgs(t, "topic", &topic)
		a.history.Losses[topic] = Loss{Beginning: true}
		return ""
	case "plan", "deploy":
		program := describeScript(t, d.Input)
		if d.HasArg("delay") {
			return tracePasses(a.change(program).inMode(asNewProgram, &a.history), reordered(t, d))
		}
		compared := NewComparison(a.running, program, &a.history)
		text := a.traceModes(program) + describeOutcome(compared)
		if d.Cmd == "deploy" && compared.Class != Incompatible {
			a.record(t, compared.Change.Succeed(a.history.Commits))
		}
		return text
	}
	d.Fatalf(t, "unknown command %q", d.Cmd)
	return ""
}

func (a *scriptedApp) change(program *manifest.Manifest) *Change {
	return NewChange(a.running, withChangelogsOf(program, a.running))
}

// record stores the app's next manifest, and lets the app process some input.
func (a *scriptedApp) record(t *testing.T, s *Succession) {
	s.Adopt(Outcome{CoversAll: true})
	encoded, err := s.Manifest().Encode()
	if err != nil {
		t.Fatal(err)
	}
	a.running, err = manifest.Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}
	a.history.Commits = a.history.Commits.advanced(a.running)
}

var (
	modeNames = map[returnMode]string{
		asNewProgram: "asNewProgram", recomputeAll: "recomputeAll", catchUpIncomplete: "catchUpIncomplete",
		catchUpAll: "catchUpAll", catchUpAndRefill: "catchUpAndRefill",
	}
	shortfallNames = map[shortfall]string{noShortfall: "has no shortfall", lacksHistory: "lacks history", refusesStore: "refuses a store"}
)

// traceModes traces the mode that [decideStores] chooses, and says what is wrong with the modes that it would have preferred.
func (a *scriptedApp) traceModes(program *manifest.Manifest) (text string) {
	change := a.change(program)
	chosen := decideStores(change, &a.history).mode
	preferred, fallbacks := change.returnModes()
	modes := append([]returnMode{preferred}, fallbacks...)
	for _, mode := range modes[:slices.Index(modes, chosen)] {
		c := change.inMode(mode, &a.history)
		c.decide()
		text += fmt.Sprintf("mode %s %s\n", modeNames[mode], shortfallNames[c.shortfall()])
	}
	if len(fallbacks) > 0 {
		text += fmt.Sprintf("mode %s is chosen\n", modeNames[chosen])
	}
	return text + tracePasses(change.inMode(chosen, &a.history), passes())
}

// reordered returns the passes in the order that a command asks for.
func reordered(t *testing.T, d *datadriven.TestData) []pass {
	order := passes()
	indexOf := func(argument string) int {
		var name string
		d.ScanArgs(t, argument, &name)
		i := slices.IndexFunc(order, func(p pass) bool { return p.name == name })
		if i < 0 {
			d.Fatalf(t, "unknown pass %q", name)
		}
		return i
	}
	from := indexOf("delay")
	delayed := order[from]
	order = slices.Delete(order, from, from+1)
	return slices.Insert(order, indexOf("after")+1, delayed)
}

// tracePasses runs some passes, and lists what each has changed.
func tracePasses(c *comparison, order []pass) (text string) {
	var before []string
	for _, p := range order {
		p.run(c)
		after := describeDecisions(c)
		changes := slices.DeleteFunc(slices.Clone(after), func(line string) bool { return slices.Contains(before, line) })
		if len(changes) > 0 {
			text += p.name + ":\n  " + strings.Join(changes, "\n  ") + "\n"
		}
		before = after
	}
	return text
}

// describeDecisions returns a line for everything that the passes have found or decided so far.
func describeDecisions(c *comparison) (lines []string) {
	for _, o := range c.outdated {
		lines = append(lines, fmt.Sprintf("%s is outdated: %s", o.Store, c.whyOutdated(o)))
	}
	for _, store := range slices.Sorted(maps.Keys(c.decisions)) {
		d := c.decisions[store]
		if d.obstacle.why != "" {
			lines = append(lines, fmt.Sprintf("%s has an obstacle: %s", store, d.obstacle.why))
		}
		if d.Action != Keep {
			lines = append(lines, fmt.Sprintf("%s -> %s", store, d.Action))
		}
	}
	for _, one := range c.collections {
		line := fmt.Sprintf("%s is collected", c.new.PlaceOf(one.sink))
		if one.obstacle.why != "" {
			line = fmt.Sprintf("%s has an obstacle: %s", c.new.PlaceOf(one.sink), one.obstacle.why)
		}
		lines = append(lines, line)
	}
	for _, d := range c.found {
		lines = append(lines, fmt.Sprintf("%s: %s", d.Class, d.What))
	}
	return lines
}

// describeOutcome lists the final decisions of a real comparison, and its backfills if it is accepted.
func describeOutcome(c *Comparison) (text string) {
	var actions []string
	for _, d := range c.Decisions {
		actions = append(actions, fmt.Sprint(d.Action, " ", d.Store))
	}
	if c.Class == Incompatible {
		return fmt.Sprintf("refused [%s]\n", strings.Join(actions, ", "))
	}
	for _, b := range firstBackfills(c.Program, c.Change.isAdded) {
		var receivers []string
		for _, name := range slices.Sorted(maps.Keys(b.Receivers)) {
			if b.Receivers[name] {
				receivers = append(receivers, name)
			} else {
				receivers = append(receivers, name+" (only forwards)")
			}
		}
		text += fmt.Sprintf("backfill from %s: %s\n", b.Store, strings.Join(receivers, ", "))
	}
	return text + fmt.Sprintf("accepted [%s]\n", strings.Join(actions, ", "))
}
