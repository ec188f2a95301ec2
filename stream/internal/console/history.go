package console

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

const (
	// rateSpan is the period over which rates are averaged. It is long enough to cover several consumer commits.
	rateSpan = 20 * time.Second
	// historySpan and maxPoints limit a chart's time range and number of points.
	historySpan = time.Hour
	maxPoints   = 120
)

// offsetSample contains the offsets from which rates are computed.
type offsetSample struct {
	at        time.Time
	ends      map[client.Partition]int64
	committed map[string]map[client.Partition]client.Offset
}

// history holds the data from a session's earlier snapshots that is needed for rates and charts. It is safe for
// concurrent use.
type history struct {
	mu                sync.Mutex
	recent            []offsetSample
	written, consumed []point
	lag               map[string][]point
	apps              map[string]appHistory
}

// appHistory holds an app's statistics over time, in the same units as [appRow].
type appHistory struct {
	Input     []point `json:"in_history"`
	Backlog   []point `json:"lag_history"`
	Watermark []point `json:"watermark_age_history"`
	// shares is indexed by operator.
	shares map[string]shareHistory
}

// base records the current sample, and returns the earlier samples to compute rates against.
func (h *history) base(now offsetSample) []offsetSample {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.recent) > 1 && now.at.Sub(h.recent[1].at) >= rateSpan {
		h.recent = slices.Delete(h.recent, 0, 1)
	}
	before := slices.Clone(h.recent)
	if len(h.recent) == 0 || now.at.Sub(h.recent[len(h.recent)-1].at) >= rateSpan/4 {
		h.recent = append(h.recent, now)
	}
	return before
}

func (h *history) add(s *snapshot) {
	if len(s.gaps) > 0 {
		return // skip this point: an incomplete snapshot's totals would be too low
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	at := s.at.UnixMilli()
	if s.written != nil {
		h.written = extend(h.written, point{Time: at, Value: *s.written})
		h.consumed = extend(h.consumed, point{Time: at, Value: *s.consumed})
	}
	lag := make(map[string][]point, len(s.groups))
	for _, g := range s.groups {
		if g.Lag != nil {
			lag[g.Name] = extend(h.lag[g.Name], point{Time: at, Value: float64(*g.Lag)})
		}
	}
	h.lag = lag
	maps.DeleteFunc(h.apps, func(name string, _ appHistory) bool {
		return s.topics[plan.ManifestTopicName(name)] == nil && lag[name] == nil
	})
}

// addApp records an app's current statistics and returns its history.
func (h *history) addApp(now time.Time, row appRow) appHistory {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.apps[row.App]
	at := now.UnixMilli()
	if row.Access == seeTasks { // drop the history that the visitor is no longer allowed to see
		a.Input = nil
		a.Watermark = nil
	}
	if row.In != nil {
		a.Input = extend(a.Input, point{Time: at, Value: *row.In})
	}
	if row.Lag != nil {
		a.Backlog = extend(a.Backlog, point{Time: at, Value: float64(*row.Lag)})
	}
	if row.WatermarkAge != nil {
		a.Watermark = extend(a.Watermark, point{Time: at, Value: float64(*row.WatermarkAge)})
	}
	if len(row.counts) > 0 || row.Access == seeTasks { // a restarting app reports no counts, which must not erase its history
		a.shares = extendShares(a.shares, at, row.counts)
	}
	h.apps[row.App] = a
	return appHistory{Input: append([]point{}, a.Input...), Backlog: append([]point{}, a.Backlog...), Watermark: append([]point{}, a.Watermark...)}
}

// hasApps reports whether the visitor has viewed any app. The session polls apps in the background only after that.
func (h *history) hasApps() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.apps) > 0
}

// extend appends p and drops expired points. If there are still too many, it removes a point from the densest region.
func extend(points []point, p point) []point {
	points = slices.DeleteFunc(append(points, p), func(old point) bool { return p.Time-old.Time > historySpan.Milliseconds() })
	if len(points) <= maxPoints {
		return points
	}
	gap := func(i int) int64 { return points[i+1].Time - points[i-1].Time }
	densest := 1
	for i := 2; i < len(points)-1; i++ {
		if gap(i) < gap(densest) {
			densest = i
		}
	}
	return slices.Delete(points, densest, densest+1)
}

func (h *history) throughput() (written, consumed []point) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]point{}, h.written...), append([]point{}, h.consumed...)
}

func (h *history) lagOf(group string) []point {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]point{}, h.lag[group]...)
}
