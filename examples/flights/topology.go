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

// Weather is the hourly report of an airport.
type Weather struct {
	Time   time.Time `json:"time" csv:"time"`
	Origin string    `json:"origin" csv:"origin"`
	Rain   float64   `json:"rain" csv:"precip"` // in inches
}

// Departure is a flight with the last weather report before it, which is nil if there was none.
type Departure struct {
	Flight  Flight   `json:"flight"`
	Weather *Weather `json:"weather"`
}

// Total is a destination and the number of flights to it.
type Total = topology.KeyValue[string, int64]

const day = 24 * time.Hour

// topics are the inputs and the results.
type topics struct {
	flights    topology.Topic[string, Flight]  // by flight number
	weather    topology.Topic[string, Weather] // by airport
	totals     topology.Topic[topology.WindowedKey[string], int64]
	top        topology.Topic[topology.Window, []Total]
	departures topology.Topic[string, Departure]
	sessions   topology.Topic[topology.WindowedKey[string], int64]
}

func newTopics(partitions int32) topics {
	n := topology.Partitions(partitions)
	table := topology.Compacted()
	forever := topology.Retention(topology.Unlimited)
	return topics{
		flights:    topology.NewTopic("flights", serde.String, serde.JSON[Flight](), n),
		weather:    topology.NewTopic("weather", serde.String, serde.JSON[Weather](), n),
		totals:     topology.NewTopic("flights-by-day", serde.Windowed(serde.String, day), serde.Int64, n, table),
		top:        topology.NewTopic("top-destinations", serde.JSON[topology.Window](), serde.JSON[[]Total](), n, table),
		departures: topology.NewTopic("departures", serde.String, serde.JSON[Departure](), n, forever), // their timestamps are old
		sessions:   topology.NewTopic("aircraft-sessions", serde.Session(serde.String), serde.Int64, n, table),
	}
}

// flightsTopology returns the topology. weatherStore has further options for the store of the weather, such as a migration.
func flightsTopology(to topics, weatherStore ...topology.StoreOption) *topology.Topology {
	t := topology.New()
	flights := t.From(to.flights, topology.EventTime(func(f Flight) time.Time { return f.Departure }))

	// The flights to each destination in each day, and the three destinations with the most. Of two with the same number, the
	// first name wins.
	totals := flights.GroupBy("by-dest", func(f Flight) string { return f.Dest }).
		Window(topology.Tumbling(day).Grace(time.Hour)).
		Count("totals", topology.OnWindowClose())
	totals.To(to.totals)
	totals.Top("top", 3, cmp.Compare).To(to.top)

	// Each flight with the weather at its time.
	weather := t.From(to.weather, topology.EventTime(func(w Weather) time.Time { return w.Time })).
		ToVersionedTable("weather", day, weatherStore...)
	flights.SelectKey(func(f Flight) string { return f.Origin }).Repartition("by-origin").
		LeftJoinTable(weather, withWeather).
		To(to.departures)

	// The runs of flights of each aircraft without a break of more than twelve hours.
	flights.Filter(func(f Flight) bool { return f.Aircraft != "" }).
		GroupBy("by-aircraft", func(f Flight) string { return f.Aircraft }).
		Window(topology.Session(12*time.Hour).Grace(time.Hour)).
		Count("sessions", topology.OnWindowClose()).
		To(to.sessions)
	return t
}

func withWeather(f Flight, w Weather, found bool) Departure {
	if !found {
		return Departure{Flight: f}
	}
	return Departure{f, &w}
}

func date(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }
