package main

import (
	"cmp"
	"slices"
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

// Total is the number of flights to a destination.
type Total struct {
	Dest    string `json:"dest"`
	Flights int64  `json:"flights"`
}

const day = 24 * time.Hour

// topics are the inputs and the results.
type topics struct {
	flights    topology.Topic[string, Flight]  // by flight number
	weather    topology.Topic[string, Weather] // by airport
	totals     topology.Topic[topology.WindowedKey[string], int64]
	top        topology.Topic[topology.WindowedKey[string], []Total]
	departures topology.Topic[string, Departure]
	sessions   topology.Topic[topology.WindowedKey[string], int64]
}

func newTopics(partitions int32) topics {
	n, table, forever := topology.Partitions(partitions), topology.Compacted(), topology.Retention(topology.Unlimited)
	return topics{
		flights:    topology.NewTopic("flights", serde.String, serde.JSON[Flight](), n),
		weather:    topology.NewTopic("weather", serde.String, serde.JSON[Weather](), n),
		totals:     topology.NewTopic("flights-by-day", serde.Windowed(serde.String, day), serde.Int64, n, table),
		top:        topology.NewTopic("top-destinations", serde.Windowed(serde.String, day), serde.JSON[[]Total](), n, table),
		departures: topology.NewTopic("departures", serde.String, serde.JSON[Departure](), n, forever), // their timestamps are old
		sessions:   topology.NewTopic("aircraft-sessions", serde.Session(serde.String), serde.Int64, n, table),
	}
}

func flightsTopology(to topics) *topology.Topology {
	t := topology.New()
	flights := topology.From(t, to.flights, topology.EventTime(func(f Flight) time.Time { return f.Departure }))
	days := topology.Tumbling(day).Grace(time.Hour)

	// The flights to each destination in each day.
	byDest := topology.GroupBy("by-dest", flights, serde.String, func(f Flight) string { return f.Dest })
	totals := topology.Count("totals", byDest.Window(days)).Stream()
	topology.To(totals, to.totals)

	// The three destinations with the most flights in each day.
	ofDay := topology.Map(totals, func(k topology.WindowedKey[string], n int64) (string, Total) {
		return date(k.Window.Start), Total{k.Key, n}
	}).WithValueSerde(serde.JSON[Total]()).Repartition("by-day")
	topology.To(topology.Aggregate("top", ofDay.GroupByKey().Window(days), to.top.Value, top3, topology.OnWindowClose()).Stream(), to.top)

	// Each flight with the weather at its time.
	reports := topology.From(t, to.weather, topology.EventTime(func(w Weather) time.Time { return w.Time }))
	weather := topology.ToVersionedTable("weather", reports, day)
	byOrigin := topology.SelectKey(flights, func(f Flight) string { return f.Origin }).Repartition("by-origin")
	topology.To(topology.LeftJoinTable(byOrigin, weather, func(f Flight, w Weather, found bool) Departure {
		if !found {
			return Departure{Flight: f}
		}
		return Departure{f, &w}
	}), to.departures)

	// The runs of flights of each aircraft without a break of more than twelve hours.
	known := flights.Filter(func(f Flight) bool { return f.Aircraft != "" })
	byAircraft := topology.GroupBy("by-aircraft", known, serde.String, func(f Flight) string { return f.Aircraft })
	sessions := topology.Count("sessions", byAircraft.Window(topology.Session(12*time.Hour).Grace(time.Hour)), topology.OnWindowClose())
	topology.To(sessions.Stream(), to.sessions)
	return t
}

// top3 adds the latest total of a destination to the best three. Of two with the same number of flights, the first name wins.
func top3(best []Total, t Total) []Total {
	best = append(slices.DeleteFunc(slices.Clone(best), func(old Total) bool { return old.Dest == t.Dest }), t)
	slices.SortFunc(best, func(a, b Total) int { return cmp.Or(cmp.Compare(b.Flights, a.Flights), cmp.Compare(a.Dest, b.Dest)) })
	return best[:min(3, len(best))]
}

func date(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateOnly) }
