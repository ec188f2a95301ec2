package manifest

import (
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
)

// oldWaitPrefixes says how [Operator.Detail] begins in releases up to 0.3. The wait follows, as in "waits 1m0s" and
// "until time limit 30s, at most 1000 records".
var oldWaitPrefixes = map[prop.Holds]string{prop.HoldsUnmatched: "waits ", prop.HoldsUpdates: "until time limit "}

// convertWaits sets [Store.WaitMS] in a manifest from before Leat 0.4, which has the waits only in its operators' details.
func (m *Manifest) convertWaits() {
	details := map[string]string{}
	for _, o := range m.Operators {
		details[o.Name] = o.Detail
	}
	for i := range m.Stores {
		s := &m.Stores[i]
		prefix, hasWait := oldWaitPrefixes[s.Holds]
		if !hasWait || s.WaitMS != 0 || s.IsIndex() {
			continue
		}
		text, _, _ := strings.Cut(strings.TrimPrefix(details[s.Operator], prefix), ",")
		if wait, err := time.ParseDuration(text); err == nil { // otherwise the detail names no wait, which then stays unknown
			s.WaitMS = wait.Milliseconds()
		}
	}
}
