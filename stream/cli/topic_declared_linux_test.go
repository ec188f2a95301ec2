package cli

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/testenv/pty"
	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// runOnTerminal returns what a command shows on a terminal, with each run of white space reduced to one blank.
func (l *leat) runOnTerminal(args ...string) string {
	l.T.Helper()
	screen, out := pty.Open(l.T)
	root := l.Root()
	root.SetOut(out)
	root.SetArgs(append(args, "--bootstrap", l.Addr))
	ended := make(chan error, 1)
	go func() {
		ended <- root.ExecuteContext(l.T.Context())
		fmt.Fprint(out, "\x00")
	}()
	shown, readErr := bufio.NewReader(screen).ReadString(0)
	if err := <-ended; err != nil || readErr != nil {
		l.T.Fatalf("leat %q: %v, %v", args, err, readErr)
	}
	return strings.Join(strings.Fields(strings.TrimSuffix(shown, "\x00")), " ")
}

func TestTopicListFoldsOnlyForPeople(t *testing.T) {
	t.Parallel()
	l := leatAt(t, brokertest.Start(t, brokertest.InMemoryDisk()).Addr())
	owned := []string{"bank-totals-changelog", "accounts-commands", "accounts-events", "accounts-pending"}
	others := []string{"bank-loans-changelog", "accounts-audit", "payroll", "meal-plan", "orders-events"}
	l.Run("", append(append([]string{"topic", "create", "--partitions", "2"}, owned...), others...)...)
	l.storePlan(&manifest.Manifest{Format: manifest.Format, App: "bank", Entities: []entityinfo.Entity{{Name: "accounts"}},
		Stores: []manifest.Store{{Name: "totals", Changelog: "bank-totals-changelog"}, {Name: "forged", Changelog: "payroll"}}})

	folded := l.runOnTerminal("topic", "list")
	for _, want := range append(others, "app bank (2 internal topics) 3 1", "entity accounts (3 topics) 6 1", "--all") {
		if !strings.Contains(folded, want) {
			t.Errorf("the terminal lacks %q: %s", want, folded)
		}
	}
	complete := []string{l.Run("", "topic", "list"), l.runOnTerminal("topic", "list", "--all"), l.runOnTerminal("topic", "list", "--json")}
	for _, topic := range append(owned, "bank-plan") {
		if strings.Contains(folded, topic) {
			t.Errorf("the terminal shows %s: %s", topic, folded)
		}
		for _, out := range complete {
			if !strings.Contains(out, topic) {
				t.Errorf("%s is missing: %s", topic, out)
			}
		}
	}
}

// A record with the key "web" in the window that begins at 1,700,000,000 seconds, and the value 7.
const (
	windowedRecord = `{"key_base64": "d2ViAAABi8/laAA=", "value_base64": "AAAAAAAAAAc="}`
	storedRecord   = "web\x00\x00\x01\x8b\xcf\xe5\x68\x00=\x00\x00\x00\x00\x00\x00\x00\x07"
	decodedKey     = "web (window from 2023-11-14T22:13:20Z for 1m0s)"
)

func consumeArgs(topic string, flags ...string) []string {
	return append([]string{"consume", topic, "--until-end", "--format", "%k=%s"}, flags...)
}

func TestConsumeDecodesDeclaredFormats(t *testing.T) {
	t.Parallel()
	l := leatAt(t, brokertest.Start(t, brokertest.InMemoryDisk()).Addr())
	for _, topic := range []string{"counts", "opaque", "unknown"} {
		l.Run("", "topic", "create", topic, "--partitions", "1")
		l.Run(windowedRecord, "produce", topic, "--json")
	}
	l.storePlan(&manifest.Manifest{Format: manifest.Format, App: "archive", Topics: []manifest.Topic{
		{Topic: "counts", Role: "source", Key: "bytes", Value: "bytes"},
		{Topic: "opaque", Role: "source", Key: "windowed(bytes)", Value: "bytes"},
	}})
	l.storePlan(&manifest.Manifest{Format: manifest.Format, App: "clicks", Topics: []manifest.Topic{
		{Topic: "counts", Role: "sink", Key: "windowed(string,1m0s)", Value: "int64"},
	}})
	const guessedKey = "web (window from 2023-11-14T22:13:20Z)"
	for name, c := range map[string]struct{ got, want string }{
		"the writer's formats":   {l.Run("", consumeArgs("counts")...), decodedKey + "=7"},
		"--raw":                  {l.Run("", consumeArgs("counts", "--raw")...), storedRecord},
		"no guess for a pipe":    {l.Run("", consumeArgs("unknown")...), storedRecord},
		"bytes for a pipe":       {l.Run("", consumeArgs("opaque")...), guessedKey + "=\x00\x00\x00\x00\x00\x00\x00\x07"},
		"a guess for a terminal": {l.runOnTerminal(consumeArgs("unknown")...), guessedKey + "=7"},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %q, want %q", name, c.got, c.want)
		}
	}
	line := l.Run("", consumeArgs("counts", "--json")...)
	l.Run(line, "produce", "unknown", "--json")
	copied := l.Run("", consumeArgs("unknown", "--from", "1")...)
	if !strings.Contains(line, `"decoded_key":"`+decodedKey+`","decoded_value":7}`) || copied != storedRecord {
		t.Errorf("--json prints %s, which is copied as %q", line, copied)
	}
}

func TestAPlanDescribesOnlyTopicsThatItsAppMayUse(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := leatAt(t, brokertest.Start(t, append(secured.Options(t, "eve"), brokertest.InMemoryDisk())...).Addr())
	asAdmin := "--command-config=" + secured.Properties(t, secured.Admin)
	l.Run("", "topic", "create", "payroll-events", "--partitions", "1", asAdmin)
	l.Run(windowedRecord, "produce", "payroll-events", "--json", asAdmin)
	l.storePlan(&manifest.Manifest{Format: manifest.Format, App: "team", Entities: []entityinfo.Entity{{Name: "payroll"}},
		Topics: []manifest.Topic{{Topic: "payroll-events", Role: "sink", Key: "windowed(string,1m0s)", Value: "int64"}}}, asAdmin)
	check := func(wantRecord, wantLine string) {
		t.Helper()
		if got := l.Run("", consumeArgs("payroll-events", asAdmin)...); got != wantRecord {
			t.Errorf("got the record %q, want %q", got, wantRecord)
		}
		if list := l.runOnTerminal("topic", "list", asAdmin); !strings.Contains(list, wantLine) {
			t.Errorf("the list lacks %q: %s", wantLine, list)
		}
	}
	grant := []string{"topology", "acls", "--app", "team", "--principal", "User:eve", "--apply", asAdmin}
	l.Run("", grant...)
	check(storedRecord, "payroll-events")
	l.Run("", append(grant, "--write", "payroll-events")...)
	check(decodedKey+"=7", "entity payroll (1 topic)")
}
