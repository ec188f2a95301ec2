package main

import (
	"cmp"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Flight is a scheduled departure from New York.
type Flight struct {
	Departure time.Time `json:"departure" csv:"departure"`
	Number    string    `json:"number" csv:"number"`
	Aircraft  string    `json:"aircraft" csv:"tailnum"` // "" if it is not known
	Origin    string    `json:"origin" csv:"origin"`
	Dest      string    `json:"dest" csv:"dest"`
}

func (f Flight) key() string          { return f.Number }
func (f Flight) eventTime() time.Time { return f.Departure }

func (f Flight) shifted(by time.Duration) Flight {
	f.Departure = f.Departure.Add(by)
	return f
}

// Weather is an airport's hourly weather report.
type Weather struct {
	Time   time.Time `json:"time" csv:"time"`
	Origin string    `json:"origin" csv:"origin"`
	Rain   float64   `json:"rain" csv:"precip"` // in inches
}

func (w Weather) key() string          { return w.Origin }
func (w Weather) eventTime() time.Time { return w.Time }

func (w Weather) shifted(by time.Duration) Weather {
	w.Time = w.Time.Add(by)
	return w
}

// Departure is a flight joined with the latest weather report before it. Weather is nil if there was no report.
type Departure struct {
	Flight  Flight   `json:"flight"`
	Weather *Weather `json:"weather"`
}

// Total is a destination and the number of flights to it.
type Total = topology.KeyValue[string, int64]

const day = 24 * time.Hour

// outputs are the topics for the results.
type outputs struct {
	totals     topology.Topic[topology.WindowedKey[string], int64]
	top        topology.Topic[topology.Window, []Total]
	departures topology.Topic[string, Departure]
	sessions   topology.Topic[topology.WindowedKey[string], int64]
}

func newOutputs(partitions int32) outputs {
	n := topology.Partitions(partitions)
	table := topology.Compacted()
	forever := topology.Retention(topology.Unlimited)
	return outputs{
		totals:     topology.NewTopic("flights-by-day", serde.Windowed(serde.String, day), serde.Int64, n, table),
		top:        topology.NewTopic("top-destinations", serde.JSON[topology.Window](), serde.JSON[[]Total](), n, table),
		departures: topology.NewTopic("departures", serde.String, serde.JSON[Departure](), n, forever), // default retention would delete records from 2013 at once
		sessions:   topology.NewTopic("aircraft-sessions", serde.Session(serde.String), serde.Int64, n, table),
	}
}

// analyze computes the results. It works the same for live input and for files. weatherStore holds extra options for
// the weather table, such as a migration.
func analyze(flights *topology.Stream[string, Flight], reports *topology.Stream[string, Weather], to outputs, weatherStore ...topology.StoreOption,
) (totals *topology.WindowedTable[string, int64], departures *topology.Stream[string, Departure]) {
	// Count the flights per destination and day, and rank the top three destinations. Ties are broken alphabetically.
	totals = flights.GroupBy("by-dest", func(f Flight) string { return f.Dest }).
		Window(topology.Tumbling(day).Grace(time.Hour)).
		Count("totals", topology.OnWindowClose(), topology.Retention(week))
	totals.To(to.totals)
	totals.Top("top", 3, cmp.Compare).To(to.top)

	// Join each flight with the weather at its departure time.
	weather := reports.ToVersionedTable("weather", day, weatherStore...)
	departures = flights.SelectKey(func(f Flight) string { return f.Origin }).Repartition("by-origin").
		LeftJoinTable(weather, withWeather)
	departures.To(to.departures)

	// Count each aircraft's flights per session. A session ends after twelve hours without a flight.
	flights.Filter(func(f Flight) bool { return f.Aircraft != "" }).
		GroupBy("by-aircraft", func(f Flight) string { return f.Aircraft }).
		Window(topology.Session(12*time.Hour).Grace(time.Hour)).
		Count("sessions", topology.OnWindowClose()).
		To(to.sessions)
	return totals, departures
}

func withWeather(f Flight, w Weather, found bool) Departure {
	if !found {
		return Departure{Flight: f}
	}
	return Departure{f, &w}
}

func date(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }
