package main

import (
	"compress/gzip"
	"context"
	"embed"
	"encoding/csv"
	"fmt"
	"time"

	"github.com/jszwec/csvutil"

	"github.com/leatlog/leat/topology/source"
)

//go:embed data/flights.csv.gz data/weather.csv.gz
var data embed.FS

const week = 7 * day

// firstMorning is when a new replay starts, a few minutes before the first flight.
var firstMorning = time.Date(2013, 1, 1, 10, 0, 0, 0, time.UTC)

// recorded is a row of a file that can be replayed.
type recorded[V any] interface {
	key() string
	eventTime() time.Time
	// shifted returns the same row at a later time.
	shifted(by time.Duration) V
}

// fastForward is a source that plays a recorded week over and over. Event time can't go back, so each round is a week later.
type fastForward[V recorded[V]] struct {
	file string
	// speed is the event time that passes in one second.
	speed time.Duration
}

// Read implements [source.Source]. The position is the time up to which all rows were emitted. Leat stores it together
// with the rows, so a restart neither repeats nor skips one.
func (s fastForward[V]) Read(ctx context.Context, from []byte, out source.Output[string, V]) error {
	rows, err := readRows[V](s.file)
	if err != nil {
		return err
	}
	row := func(i int) V { return rows[i%len(rows)].shifted(time.Duration(i/len(rows)) * week) }

	start := firstMorning
	next := 0
	if from != nil {
		if err := start.UnmarshalText(from); err != nil {
			return fmt.Errorf("%w: %w", source.ErrCannotResume, err)
		}
		for row(next).eventTime().Before(start) {
			next++
		}
	}

	began := time.Now()
	for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
		clock := start.Add(time.Duration(time.Since(began).Seconds() * float64(s.speed)))
		if clock.After(time.Now()) { // after many hours the replay reaches the present, and continues in real time
			clock = time.Now()
		}
		for ; row(next).eventTime().Before(clock); next++ {
			if err := out.Emit(source.Record[string, V]{Key: row(next).key(), Value: row(next)}); err != nil {
				return err
			}
		}
		// This source never calls CaughtUp, because there are always more rows. So it never counts as idle, and the join
		// waits for whichever source is behind.
		if err := out.Checkpoint(clock.AppendFormat(nil, time.RFC3339Nano)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func readRows[V any](name string) (rows []V, err error) {
	file, err := data.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		return nil, err
	}
	decoder, err := csvutil.NewDecoder(csv.NewReader(text))
	if err != nil {
		return nil, err
	}
	err = decoder.Decode(&rows)
	return rows, err
}
