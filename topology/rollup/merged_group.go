package rollup

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
)

// mergedGroup is a merger's state for one group.
type mergedGroup struct {
	labels metric.Labels
	// closed is the time up to which the group's windows have closed. It stands still while there is nothing to emit, so that a
	// sender that is behind can still fill those windows.
	closed int64
	// holds maps the partition of each collector that is holding the group open to the hold's time.
	holds map[int64]int64
	// cells holds the received cells that haven't been added to a window yet. Late cells wait here for the next window
	// that closes.
	cells cells
	// firstRound is the time at which the group's first round of samples ended, or 0. See first_window.go.
	firstRound int64
	// levels holds the open window for each of the rule's window lengths.
	levels []level
	// total is the sum of all cells' increases. Its time is the end of the last window that received a cell.
	total growth
	// needed is the end of the last window that needed the total's histogram to be as coarse as it is. Long enough after
	// that, the total can return to a finer resolution. See regainsResolution.
	needed int64
	// bound is how results spell the "le" value, or "" for the canonical spelling. otherBound is an alternative spelling
	// seen in the input.
	bound, otherBound string
	// regrouped is set when an edit changes which series are in the group. It is cleared once all of the group's open
	// windows start after the edit.
	regrouped bool
}

// level is a group's open window for one of the rule's intervals.
type level struct {
	cell cell
	// before is the total at the window's start. grown is set if late samples have been added to the total since then.
	before growth
	grown  bool
	// shown is the set of outputs whose series haven't ended, and so need a stale marker when they do.
	shown outputSet
	// skipped is the set of outputs that the previous window left out for lack of samples.
	skipped outputSet
}

// isActive reports whether closing the window can emit a result or a stale marker, even without further cells.
// Skipped outputs count too, so that a journal from version 0.1, which skipped nothing, replays with the same steps.
func (l *level) isActive() bool { return l.shown != 0 || l.skipped != 0 || l.cell.end != 0 || l.grown }

// expectsSamples reports whether the group has unprocessed cells, or a collector is holding it open for more.
func (g *mergedGroup) expectsSamples() bool { return len(g.cells) > 0 || len(g.holds) > 0 }

// setHold notes up to which time a collector lets the windows close.
func (g *mergedGroup) setHold(collector, until int64) {
	switch {
	case until == never:
		delete(g.holds, collector)
		if len(g.holds) == 0 {
			g.holds = nil
		}
	case g.holds == nil:
		g.holds = map[int64]int64{collector: until}
	default:
		g.holds[collector] = until
	}
}

// limit returns the time up to which all collectors have sent the group's cells.
func (g *mergedGroup) limit(watermark int64) int64 {
	for _, until := range g.holds {
		watermark = min(watermark, until)
	}
	return watermark
}

// nextEnd returns the end of the next window that needs closing, or the constant [never] if there is none.
func (g *mergedGroup) nextEnd(r *mergedRule, watermark int64) int64 {
	next := g.nextCellEnd(r, watermark)
	for i, length := range r.every {
		if g.levels[i].isActive() {
			next = min(next, (g.closed/length+1)*length)
		}
	}
	return next
}

// nextCellEnd returns the end of the next window that will consume some of g.cells, or the constant [never] if there
// are no cells.
func (g *mergedGroup) nextCellEnd(r *mergedRule, watermark int64) int64 {
	if len(g.cells) == 0 {
		return never
	}
	// A new rule's first total includes the growth since the edit, so the cells before its first window wait like late ones.
	closed := max(g.closed, r.windowEnd(r.complete.added))
	if i := slices.IndexFunc(g.cells, func(c cell) bool { return c.end > closed }); i >= 0 {
		return r.windowEnd(g.cells[i].end)
	}
	// There is only late growth. It goes into the latest possible window, because a server may refuse an old result.
	return max(r.windowEnd(closed+1), r.lastEnd(g.limit(watermark)))
}

// takeCells adds the cells up to end to the windows that contain them. Cells after totalsSince are also added to the
// total. It returns the spellings of "le" that the cells used.
func (g *mergedGroup) takeCells(every []int64, end, totalsSince int64) (used kind) {
	due := g.cells.upTo(end)
	for _, c := range due {
		if c.hasSeries() { // otherwise the cell has only rates
			if c.end > totalsSince {
				g.addToTotal(&c, end)
			}
			g.total.time = end
		}
		used |= c.bounds
		for i, length := range every {
			l := &g.levels[i]
			windowEnd := (end + length - 1) / length * length
			if c.end > windowEnd-length {
				l.cell.end = windowEnd
				l.cell.merge(&c)
			} else if c.hasGrowth() {
				l.grown = true
			}
		}
	}
	g.cells.drop(len(due))
	return used
}

// addToTotal adds a cell's increase to the running total. end is the end of the window being closed.
func (g *mergedGroup) addToTotal(c *cell, end int64) {
	total := &g.total
	h := c.histogram
	if h != nil && total.histogram != nil && h.Count > 0 && !metric.SameBounds(h, total.histogram) {
		total.histogram = nil // restart the total, which would otherwise keep only the shared bounds forever
	}
	bothHistograms := h != nil && total.histogram != nil
	if bothHistograms && (swallows(total.histogram.Count, h.Count) || swallows(total.histogram.Sum, h.Sum)) {
		total.histogram = nil
	}
	if swallows(total.value, c.increase) {
		total.value = 0
	}
	if total.time < end && g.regainsResolution(c, end) {
		total.histogram = nil
	}
	*total = growth{end, total.value + c.increase, metric.Add(total.histogram, c.histogram)}
	if h != nil && h.Count > 0 && !isFiner(h, total.histogram) {
		g.needed = end
	}
}

// regainsResolution reports whether the total's histogram should restart at c's finer resolution. Otherwise, one
// coarse sender would lower the resolution forever. PromQL treats a finer layout as a reset, which loses the
// observations since the last result, so the restart waits until the longest window has emitted them all.
func (g *mergedGroup) regainsResolution(c *cell, end int64) bool {
	h := c.histogram
	total := g.total.histogram
	longest := &g.levels[len(g.levels)-1]
	isShown := !longest.grown && (longest.cell.histogram == nil || longest.cell.histogram.Count == 0)
	return h != nil && total != nil && h.Count > 0 && isFiner(h, total) && end-g.needed > forgetAfter && isShown
}

// isFiner reports whether a histogram has a higher resolution or a narrower zero bucket than another one.
func isFiner(a, b *metric.Histogram) bool {
	return a.Schema > b.Schema || a.ZeroThreshold < b.ZeroThreshold
}

// swallows reports whether a total is so large that rounding would lose much of an increase. Steady growth never gets
// that far, but a single counter that wraps around to 2^64 does. The total then restarts at zero, which PromQL treats
// as a reset.
func swallows(total, increase float64) bool {
	return math.Abs(total) >= 1<<53 && increase != 0 && math.Abs(increase) < math.Abs(total)/(1<<40)
}
