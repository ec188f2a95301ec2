// Command pageviews is a small web site that shows what its visitors do. See README.md.
package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/gokastream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const (
	// gap is how long a visitor must be inactive for a session to end.
	gap = 30 * time.Second
	// grace is how long a session waits for out-of-order records.
	grace = 5 * time.Second
	// keep is how long sessions and view counts remain available to the site.
	keep = time.Hour
)

var (
	// activities records what visitors do. The key is the visitor, or "" for ticks.
	activities = topology.NewTopic("pageviews-activities", serde.String, serde.JSON[Activity](), topology.Retention(7*24*time.Hour))
	// ended receives finished sessions, keyed by visitor and session window.
	ended = topology.NewTopic("pageviews-ended", serde.Session(serde.String), serde.JSON[Session](), topology.Retention(7*24*time.Hour))
)

// Activity is something that a visitor did, or a tick. Event time advances only when records arrive, so without ticks
// the last sessions would never end.
type Activity struct {
	Kind string `json:"kind"` // view, click or tick
	Page string `json:"page,omitempty"`
}

// Session summarizes one visit.
type Session struct {
	Clicks int      `json:"clicks"`
	Pages  []string `json:"pages"`
}

func (s Session) add(a Activity) Session {
	switch {
	case a.Kind == "click":
		s.Clicks++
	case a.Kind == "view" && len(s.Pages) < 100: // cap the list, or a bot could exceed the maximum record size
		s.Pages = append(s.Pages, a.Page)
	}
	return s
}

// join merges s with a later session. This happens when an out-of-order record bridges the gap between them.
func (s Session) join(later Session) Session {
	return Session{s.Clicks + later.Clicks, append(s.Pages, later.Pages...)}
}

// tables are what the site shows.
type tables struct {
	sessions *topology.WindowedTable[string, Session]
	views    *topology.WindowedTable[string, int64] // per page and minute
}

func follow() (*topology.Topology, tables) {
	t := topology.New()
	all := t.From(activities)
	sessions := all.GroupByKey().Window(topology.Session(gap).Grace(grace)).
		Aggregate("sessions", Session.add, topology.Merger(Session.join), topology.OnWindowClose(), topology.Retention(keep))
	sessions.Stream().Filter(func(s Session) bool { return len(s.Pages) > 0 }).To(ended)

	perMinute := all.Filter(func(a Activity) bool { return a.Kind == "view" }).
		GroupBy("by-page", func(a Activity) string { return a.Page }).
		Window(topology.Tumbling(time.Minute).Grace(grace)).Count("views", topology.Retention(keep))
	return t, tables{sessions, perMinute}
}

// tick periodically advances event time in all partitions.
func tick(ctx context.Context, r *program.Running) error {
	w := r.App.Writer(activities)
	for next := time.Tick(2 * time.Second); ; {
		if err := w.WriteToAll(ctx, &topology.Record[string, Activity]{Value: Activity{Kind: "tick"}}); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-next:
		}
	}
}

func parts(t tables) []program.Part {
	return append(reports(), program.Go(tick), program.Serve(t.serve))
}

// reports runs the goka program, and prints each session that has ended along with goka's total.
func reports() []program.Part {
	guest := gokastream.NewGuest(totals())
	return []program.Part{
		program.Configure(func(c *stream.Config) { c.Guests = []stream.Guest{guest} }),
		program.PrintFunc(ended, func(r *topology.Record[topology.WindowedKey[string], Session]) string {
			start, end := r.Key.StartTime(), r.Key.EndTime()
			return fmt.Sprintf("%s  %s clicked %d times in %v and saw %s%s", end.Local().Format(time.TimeOnly), r.Key.Key, r.Value.Clicks,
				end.Sub(start).Round(time.Second), strings.Join(r.Value.Pages, ", "), describeTotal(guest, r.Key.Key))
		}),
	}
}

func main() {
	t, tables := follow()
	program.Main("pageviews", t, parts(tables)...)
}
