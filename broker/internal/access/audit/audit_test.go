package audit

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// TestFloodsAreCounted checks that a flood writes few lines, hides no other client, and is fully
// accounted for.
func TestFloodsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := New(zerolog.New(zerolog.SyncWriter(&out))) // both periods end at the same time
		const flood = 5000
		for i := range flood {
			l.Denied(Client{Principal: "User:eve", ClientID: strconv.Itoa(i)}, "Fetch", "READ", "TOPIC", strconv.Itoa(i))
			l.LoginFailed(strconv.Itoa(i), "CLIENT", "PLAIN", "eve", "wrong password")
		}
		for range 2 {
			l.Denied(Client{Principal: "User:bob"}, "Fetch", "READ", "TOPIC", "orders")
		}
		time.Sleep(period)
		synctest.Wait()
		l.Denied(Client{Principal: "User:eve"}, "Fetch", "READ", "TOPIC", "next period")
		l.Flush()

		lines := map[string]int{}
		events := 0
		for line := range bytes.Lines(out.Bytes()) {
			var e struct {
				Principal string
				Omitted   int
			}
			if err := json.Unmarshal(line, &e); err != nil {
				t.Fatal(err)
			}
			events += max(e.Omitted, 1)
			if e.Omitted == 0 {
				lines[e.Principal]++
			}
		}
		if lines["User:eve"] != clientLines+1 || lines["User:bob"] != 1 || lines[""] != allLines || events != 2*flood+3 || l.Denials() != flood+3 {
			t.Errorf("lines %v for %d events, %d denials", lines, events, l.Denials())
		}
	})
}

func TestTextsOfClientsAreHarmless(t *testing.T) {
	got := harmless("\x1b[2J\u009b\xff\n" + strings.Repeat("x", 1<<20))
	if !strings.HasPrefix(got, `\x1b[2J\u009b\xff\nxx`) || len(got) > 2*textBytes {
		t.Errorf("%d bytes: %.40q", len(got), got)
	}
}

func TestRoutineChangesAreOnlyInTheAuditFile(t *testing.T) {
	var file, nodeLog bytes.Buffer
	for _, logger := range []zerolog.Logger{zerolog.New(&file), zerolog.New(&nodeLog).Level(zerolog.InfoLevel)} {
		New(logger).Changed(Client{}, Change{API: "DeleteRecords", Routine: true})
	}
	if file.Len() == 0 || nodeLog.Len() > 0 {
		t.Errorf("the audit file has %q, and the node's log has %q", &file, &nodeLog)
	}
}
