// Package nexmark has the events of the Nexmark benchmark, five of its queries in the DSL, and their expected results.
// Package peers runs the queries through a broker, beside Flink.
//
// Events and queries follow the versions of Apache Beam and Flink, which are based on "NEXMark - A Benchmark for Queries over
// Data Streams" (Tucker, Tufte, Papadimos, Maier). All times are milliseconds since the Unix epoch.
package nexmark

import (
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Person is a seller or bidder.
type Person struct {
	ID         int64  `json:"id"`
	Name       string `json:"name"`
	Email      string `json:"email"`
	CreditCard string `json:"creditCard"`
	City       string `json:"city"`
	State      string `json:"state"`
	Time       int64  `json:"time"`
	Extra      string `json:"extra"`
}

// Auction is an item for sale.
type Auction struct {
	ID          int64  `json:"id"`
	Item        string `json:"item"`
	Description string `json:"description"`
	InitialBid  int64  `json:"initialBid"`
	Reserve     int64  `json:"reserve"`
	Time        int64  `json:"time"`
	Expires     int64  `json:"expires"`
	Seller      int64  `json:"seller"`
	Category    int64  `json:"category"`
	Extra       string `json:"extra"`
}

// Bid is an offer for an auction.
type Bid struct {
	Auction int64  `json:"auction"`
	Bidder  int64  `json:"bidder"`
	Price   int64  `json:"price"`
	Channel string `json:"channel"`
	URL     string `json:"url"`
	Time    int64  `json:"time"`
	Extra   string `json:"extra"`
}

// Result is one output record. Each query sets only some of the fields.
type Result struct {
	// Start and End are the window's bounds. Only sessions have an End, which is the time of their last bid.
	Start   int64 `json:"start,omitempty"`
	End     int64 `json:"end,omitempty"`
	Auction int64 `json:"auction,omitempty"`
	Person  int64 `json:"person,omitempty"`
	// Amount is a price in q7, a number of auctions in q8, and a number of bids in q5 and q11.
	Amount int64  `json:"amount,omitempty"`
	Name   string `json:"name,omitempty"`
	City   string `json:"city,omitempty"`
	State  string `json:"state,omitempty"`
}

var (
	persons  = topology.NewTopic("persons", serde.Int64, serde.JSON[Person]())
	auctions = topology.NewTopic("auctions", serde.Int64, serde.JSON[Auction]())
	bids     = topology.NewTopic("bids", serde.Int64, serde.JSON[Bid]())
	results  = topology.NewTopic("out", serde.Int64, serde.JSON[Result]())
)

// Record returns the event's topic, key and value. Bids are keyed by their auction.
func (e Event) Record() (topic string, key int64, value any) {
	switch {
	case e.Person != nil:
		return persons.Name, e.Person.ID, e.Person
	case e.Auction != nil:
		return auctions.Name, e.Auction.ID, e.Auction
	}
	return bids.Name, e.Bid.Auction, e.Bid
}
