package console

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
)

const (
	// maxScan is how long a search runs before returning partial results and a cursor.
	maxScan          = time.Minute
	progressInterval = 100 * time.Millisecond
	// liveBacklog is how many offsets a live view initially looks back in each partition.
	liveBacklog = 1000
)

type recordsData struct {
	Topic   string      `json:"topic"`
	Records []recordRow `json:"records"`
	// Scanned is the number of offsets searched so far, out of Total.
	Scanned int64    `json:"scanned"`
	Total   int64    `json:"total"`
	Cursor  string   `json:"cursor,omitempty"`
	Skipped []string `json:"skipped,omitempty"`

	Partitions      int    `json:"-"`
	Mistake         string `json:"-"`
	Searching, Live bool   `json:"-"`
}

// Formats returns the formats that a user can choose.
func (recordsData) Formats() []string {
	return []string{"string", "json", "int32", "int64", "uint64", "float64", "windowed", "session", "hex"}
}

func recordsPage(ctx context.Context, r *request) (any, error) {
	live := r.FormValue("order") == "live"
	r.final = !live
	t, err := r.topic(ctx, r.name("topic"))
	if err != nil {
		return nil, err
	}
	d := &recordsData{Topic: t.Name, Partitions: len(t.Partitions), Live: live}
	s, err := r.selection(ctx, t)
	if err != nil {
		d.Mistake, err = r.mistake(err)
		return d, err
	}
	if live {
		for _, l := range s.lanes {
			l.from = max(l.from, l.to-liveBacklog)
		}
		if r.show != nil {
			return nil, d.follow(r, s)
		}
	}
	return d, d.search(r, s)
}

// search fills one page.
func (d *recordsData) search(r *request, s *selection) error {
	limit := maxScan
	if r.show == nil && !wantsJSON(r.Request) {
		limit = r.console.pageScan
	}
	ctx, cancel := context.WithTimeout(r.Context(), limit)
	defer cancel()
	d.Total = s.unread()
	d.Searching = true
	var shown time.Time
	rows, err := s.take(ctx, func(rows []recordRow) error {
		if r.show == nil || time.Since(shown) < progressInterval {
			return nil
		}
		shown = time.Now()
		d.Records = rows
		d.Scanned = d.Total - s.unread()
		return r.show(d)
	})
	d.Records = rows
	d.Scanned = d.Total - s.unread()
	d.Cursor = s.cursor()
	d.Skipped = s.skipped
	d.Searching = false
	if err != nil && ctx.Err() != nil {
		d.Searching = limit != maxScan
		return r.Context().Err()
	}
	return err
}

// follow shows the newest records until an error occurs. It reads backwards from the end each time, so it does not fall behind
// a fast producer.
func (d *recordsData) follow(r *request, s *selection) error {
	read := map[client.Partition]int64{}
	for {
		for _, l := range s.lanes {
			l.from = min(max(l.from, read[l.partition]), l.to)
			read[l.partition] = max(read[l.partition], l.to)
		}
		rows, err := s.take(r.Context(), func([]recordRow) error { return nil })
		if err != nil {
			return err
		}
		rows = append(rows, d.Records...)
		d.Records = rows[:min(len(rows), recordsPerPage)]
		d.Skipped = s.skipped
		if err := r.show(d); err != nil {
			return err
		}
		pause.For(r.Context(), r.console.refresh/4)
		t, err := r.topic(r.Context(), d.Topic)
		if err != nil {
			return err
		}
		if t.ID != s.topic.ID {
			return client.ErrTopicRecreated
		}
		skipped := s.skipped
		if s, err = r.selection(r.Context(), t); err != nil {
			return err
		}
		for _, reason := range skipped {
			s.skipped.add(reason)
		}
	}
}
