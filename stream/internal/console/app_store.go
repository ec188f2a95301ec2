package console

import (
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/health/status"
)

type storeData struct {
	appHead
	Store   storeRow     `json:"store"`
	Rows    []status.Row `json:"rows"`
	Slices  bool         `json:"slices,omitempty"`
	Next    string       `json:"next,omitempty"`
	Mistake string       `json:"-"`
}

// Window formats a row's window. The end date is omitted if it equals the start date.
func (storeData) Window(r status.Row) string {
	const clock = "15:04:05.999"
	start := time.UnixMilli(orZero(r.WindowStart)).UTC()
	end := time.UnixMilli(orZero(r.WindowEnd)).UTC()
	text := start.Format(time.DateOnly+" "+clock) + " – "
	if day := end.Format(time.DateOnly); day != start.Format(time.DateOnly) {
		text += day + " "
	}
	return text + end.Format(clock)
}

func storePage(ctx context.Context, r *request, a *app) (any, error) {
	name := r.name("store")
	s := a.graph.Store(name)
	p, found := a.processWith(name)
	if s == nil || !found {
		return nil, a.lacks("store", name)
	}
	rows, err := r.browse(ctx, p, name)
	d := storeData{appHead: a.appHead, Store: storeRow{Store: *s}, Rows: rows.Rows[:min(len(rows.Rows), rowsPerPage)], Slices: rows.Slices, Next: rows.Next}
	d.Mistake, err = r.mistake(err)
	return d, err
}

// processWith returns a process that knows a store. It is enough to ask one, because it collects the rows from the others.
func (a *app) processWith(store string) (_ status.Process, found bool) {
	for _, p := range a.facts.Answering() {
		if p.Status.Store(store) != nil {
			return p.Process, true
		}
	}
	return status.Process{}, false
}

func (r *request) browse(ctx context.Context, p status.Process, store string) (rows status.Rows, err error) {
	query := url.Values{"name": {store}, "key": {r.FormValue("key")}, "prefix": {r.FormValue("prefix")}, "cursor": {r.FormValue("cursor")}}
	for _, name := range []string{"from", "to"} {
		if text := r.FormValue(name); text != "" {
			at, err := parseTarget(text)
			if err != nil || at.Kind == inspect.ByRecords || at.N < 0 {
				return rows, invalid("invalid time %q: use a time such as `2026-01-31 15:04:05` (UTC), or a duration such as `15m` for 15 minutes ago", text)
			}
			query.Set(name, fmt.Sprint(at.N))
		}
	}
	err = portError(r.ports.Get(ctx, p, status.StorePath, query, &rows))
	return rows, err
}
