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

// Weather is the hourly report of an airport.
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

// Departure is a flight with the last weather report before it, which is nil if there was none.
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
		departures: topology.NewTopic("departures", serde.String, serde.JSON[Departure](), n, forever), // their timestamps are old
		sessions:   topology.NewTopic("aircraft-sessions", serde.Session(serde.String), serde.Int64, n, table),
	}
}

// analyze computes the results. It doesn't care whether its input is live or comes from files. weatherStore has further
// options for the weather's store, such as a migration.
func analyze(flights *topology.Stream[string, Flight], reports *topology.Stream[string, Weather], to outputs, weatherStore ...topology.StoreOption,
) (totals *topology.WindowedTable[string, int64], departures *topology.Stream[string, Departure]) {
	// The flights to each destination in each day, and the three destinations with the most. Of two with the same number, the
	// first name wins.
	totals = flights.GroupBy("by-dest", func(f Flight) string { return f.Dest }).
		Window(topology.Tumbling(day).Grace(time.Hour)).
		Count("totals", topology.OnWindowClose(), topology.Retention(week))
	totals.To(to.totals)
	totals.Top("top", 3, cmp.Compare).To(to.top)

	// Each flight with the weather at its time.
	weather := reports.ToVersionedTable("weather", day, weatherStore...)
	departures = flights.SelectKey(func(f Flight) string { return f.Origin }).Repartition("by-origin").
		LeftJoinTable(weather, withWeather)
	departures.To(to.departures)

	// The runs of flights of each aircraft without a break of more than twelve hours.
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
