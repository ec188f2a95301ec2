package eventsource

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// Apps continue from the rows that earlier versions have stored.
func TestRowsKeepTheirEncoding(t *testing.T) {
	noon := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	for want, row := range map[string]any{
		`{"model":"1/0a","version":3,"time":"2026-05-04T12:00:00Z","state":{},"epoch":2,"exact":true}`: entityinfo.Snapshot{
			Model: "1/0a", Version: 3, Time: noon, State: json.RawMessage("{}"), Epoch: 2, Exact: true,
		},
		`{"command":"f","version":3,"events":1}`:                                outcome{Fingerprint: "f", Version: 3, Events: 1},
		`{"command":"f","version":3,"error":{"code":"rejected","reason":"no"}}`: outcome{Fingerprint: "f", Version: 3, Error: &refusal{Code: codeRejected, Reason: "no"}},
		`{"version":3,"events":1,"imported":true}`:                              entityinfo.Outcome{Version: 3, Events: 1, Imported: true},
		`{"message":{"kind":"timeout"},"due":"2026-05-04T12:00:00Z","steps":[{"call":"c"}],"at_least_ms":5}`: pendingRow{
			Message: message{Kind: kindTimeout}, Due: noon, Steps: []entityinfo.Step{{Call: "c"}}, AtLeastMS: 5,
		},
	} {
		if got, err := json.Marshal(row); err != nil || string(got) != want {
			t.Errorf("a %T is encoded as %s, %v; want %s", row, got, err, want)
		}
	}
	for want, got := range map[string]string{
		"timeout\tann\tExpire":          timeoutKey("ann", "Expire"),
		"call\tann\tc":                  callKey("ann", "c"),
		"parked\tann\t0000000000000007": parkedRowKey("ann", 7),
		"ann\tc":                        string(entityinfo.AppendOutcomeKey(nil, "ann", "c")),
	} {
		if got != want {
			t.Errorf("the row key is %q, want %q", got, want)
		}
	}
}
