package model

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // for Zone
)

// Zone is the time zone of calendar windows.
var Zone, _ = time.LoadLocation("Europe/Berlin")

// containing returns the hopping or calendar windows that contain a time, ordered by start. No window starts before
// 1970.
func (w Windows) containing(at int64) (windows []Window) {
	if w.Kind == Hopping {
		for start := at - at%w.Advance; start >= 0 && start+w.Size > at; start -= w.Advance {
			windows = slices.Insert(windows, 0, Window{start, start + w.Size})
		}
		return windows
	}
	t := time.UnixMilli(at).In(Zone)
	day := t.Day()
	months := 0
	days := 1
	switch w.Kind {
	case Weeks:
		day, days = day-int(t.Weekday()+6)%7, 7
	case Months:
		day = 1
		months = 1
		days = 0
	}
	start := time.Date(t.Year(), t.Month(), day, 0, 0, 0, 0, Zone)
	return []Window{{max(0, start.UnixMilli()), start.AddDate(0, months, days).UnixMilli()}}
}

// windowsOfKeys returns the window definition of the node's input table.
func (n *node) windowsOfKeys() Windows {
	switch in := n.in[0]; in.Op {
	case FilterTable, MapTable, MapRows, Suppress, JoinWindows:
		return in.windowsOfKeys()
	default:
		return in.Windows
	}
}

// windows returns the windows in which the node collects records. Top, TopBy and JoinWindows group their input by its
// window's start time, so they use tumbling windows that last from one start to the next.
func (n *node) windows() Windows {
	if n.Op != Top && n.Op != TopBy && n.Op != JoinWindows {
		return n.Windows
	}
	w := n.windowsOfKeys()
	w.Size = w.Advance
	return w
}

// RepeatIn returns the step that the DSL's RepeatIn adds to an aggregation. The new step reads the aggregation's input and not its
// results, so a record that is late for the shorter window still counts in a longer one that is open.
func (s *Step) RepeatIn(w Windows, grace int64) Step {
	longer := *s
	longer.In = slices.Clone(s.In)
	longer.Windows = w
	longer.Windows.OnClose = w.OnClose || s.Windows.OnClose
	longer.Grace = max(grace, s.Grace)
	longer.How.RepeatIn = true
	return longer
}

// windowed is an aggregation in windows.
type windowed struct {
	*node
	Windows
	// open holds the records per key and window, in arrival order. all holds the records per key.
	open map[string]map[Window][]Record
	all  map[string][]Record
}

func (n *node) aggregateInWindows() func(int, Record) {
	a := &windowed{n, n.windows(), map[string]map[Window][]Record{}, map[string][]Record{}}
	return func(port int, r Record) {
		if r.Value == "" {
			return // ignore tombstones from a windowed table
		}
		key := r.Key
		switch n.Op {
		case Top:
			key = ""
			r.Time = r.Window.Start
		case TopBy:
			key = n.Key(r.Key)
			r.Time = r.Window.Start
		}
		if a.open[key] == nil {
			a.open[key] = map[Window][]Record{}
		}
		switch {
		case a.late(r):
			n.emitSide(Record{Key: r.Key, Value: r.Value, Time: r.Time, created: r.created})
		case n.rejects(r):
		case a.Kind == Session:
			a.addToSession(key, marked(port, r))
		case a.Kind == Sliding:
			a.addToSliding(key, marked(port, r))
		default:
			for _, w := range a.containing(r.Time) {
				if !n.reached(r, a.closes(w)) {
					a.update(key, w, append(a.open[key][w], marked(port, r)))
				}
			}
		}
	}
}

// closes returns the event time at which a window closes. Sessions and sliding windows include their ends.
func (a *windowed) closes(w Window) int64 {
	switch a.Kind {
	case Session:
		return w.End + a.Size + a.Grace + 1
	case Sliding:
		return w.End + a.Grace + 1
	}
	return w.End + a.Grace
}

// late reports whether all of a record's windows have closed. Session and sliding windows depend on other records, so
// there a record is late if it is out of order by more than the grace period.
func (a *windowed) late(r Record) bool {
	if a.Kind == Session || a.Kind == Sliding {
		return a.reached(r, r.Time+a.Grace+1)
	}
	windows := a.containing(r.Time)
	return a.reached(r, a.closes(windows[len(windows)-1]))
}

// update sets the records of a window. It emits the result now, or when the window closes.
func (a *windowed) update(key string, w Window, records []Record) {
	isNew := a.open[key][w] == nil
	a.open[key][w] = records
	closes := a.closes(w)
	switch {
	case !a.OnClose:
		a.emitWindow(key, w)
	case isNew:
		a.setClosing(timer{rank: [3]int64{closes, w.Start}, key: key, fire: func() { a.emitWindow(key, w) }})
	}
}

func (a *windowed) emitWindow(key string, w Window) {
	records := a.open[key][w]
	switch {
	case records == nil: // the session was merged into a longer one
	case w.Start < a.CompleteFrom:
	case a.Op == Aggregate:
		result := a.fold(records)
		a.emit(Record{Key: key, Window: w, Value: result.Value, Time: result.Time, created: true})
	default:
		// Sort by value in descending order, and break ties by key.
		slices.SortFunc(records, func(x, y Record) int { return cmp.Or(Compare(y.Value, x.Value), cmp.Compare(x.Key, y.Key)) })
		var entries []string
		for _, r := range records[:min(a.N, len(records))] {
			entries = append(entries, r.Key+"="+r.Value)
		}
		a.emit(Record{Key: Name(key, records[0].Window), Value: strings.Join(entries, ","), Time: w.Start, created: true})
	}
}

// Compare orders values in a ranking. For counts, this is numeric order.
func Compare(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }

func byStart(a, b Window) int { return cmp.Compare(a.Start, b.Start) }

// addToSession merges a record with all sessions within the gap. Sessions whose bounds change are removed first.
func (a *windowed) addToSession(key string, r Record) {
	var near []Window
	joined := Window{r.Time, r.Time}
	for _, w := range slices.SortedFunc(maps.Keys(a.open[key]), byStart) {
		if w.Start-a.Size <= r.Time && r.Time <= w.End+a.Size {
			near = append(near, w)
			joined = Window{min(joined.Start, w.Start), max(joined.End, w.End)}
		}
	}
	var records []Record
	for _, w := range near {
		if a.Fold == Reduce { // Reduce merges sessions by combining their results, earliest first
			records = append(records, a.fold(a.open[key][w]))
		} else {
			records = append(records, a.open[key][w]...)
		}
		if w == joined {
			continue
		}
		delete(a.open[key], w)
		if !a.OnClose && w.Start >= a.CompleteFrom {
			a.emit(Record{Key: key, Window: w, Time: w.End, created: true})
		}
	}
	a.update(key, joined, append(records, r))
}

// addToSliding updates a key's sliding windows. Each record defines one window that ends at it, and one that starts
// just after it, unless that window would be empty.
func (a *windowed) addToSliding(key string, r Record) {
	a.all[key] = append(a.all[key], r)
	var times, starts []int64
	for _, other := range a.all[key] {
		times = append(times, other.Time)
	}
	slices.Sort(times)
	for _, time := range slices.Compact(slices.Clone(times)) {
		starts = append(starts, max(0, time-a.Size), time+1)
	}
	slices.Sort(starts)
	for _, start := range slices.Compact(starts) {
		w := Window{start, start + a.Size}
		from, _ := slices.BinarySearch(times, w.Start)
		to, _ := slices.BinarySearch(times, w.End+1)
		if to-from > len(a.open[key][w]) {
			inside := slices.DeleteFunc(slices.Clone(a.all[key]), func(r Record) bool { return r.Time < w.Start || r.Time > w.End })
			a.update(key, w, inside)
		}
	}
}
