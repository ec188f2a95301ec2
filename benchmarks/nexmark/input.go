package nexmark

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology"
)

// Input contains encoded events in the order of their time.
type Input struct {
	// Events are the events before encoding.
	Events []Event
	runs   []topicRun
	side   []plan.Record
}

// topicRun contains consecutive records of one topic.
type topicRun struct {
	topic   string
	records []plan.Record
}

// begin is the time of the first event. It is the start of a day, and so of a window.
const begin = 1_700_006_400_000

// afterAll is the distance of the last events from the others and from each other. It closes all windows, in
// queries with two steps also those of the second.
const afterAll = 86_400_000

// NewInput generates n events. It adds three events a day later and three another day later.
func NewInput(seed uint64, n int) (*Input, error) {
	var events []Event
	g := NewGenerator(seed, begin)
	for range n {
		events = append(events, g.Next())
	}
	for i := range int64(2) {
		at, id := begin+(i+1)*afterAll, int64(1)<<40+i
		events = append(events, Event{Person: &Person{ID: id, Time: at}}, Event{Auction: &Auction{ID: id, Seller: id, Time: at, Expires: at}},
			Event{Bid: &Bid{Auction: id, Bidder: id, Price: 1, Time: at}})
	}
	return encodeInput(events)
}

func encodeInput(events []Event) (*Input, error) {
	in := &Input{Events: events}
	for _, e := range events {
		topic, r, err := e.record()
		if err != nil {
			return nil, err
		}
		if last := len(in.runs) - 1; last < 0 || in.runs[last].topic != topic {
			in.runs = append(in.runs, topicRun{topic: topic})
		}
		run := &in.runs[len(in.runs)-1]
		run.records = append(run.records, r)
	}
	for key := range int64(sideRows) {
		r, err := record(Side, key, sideValue(key), begin)
		if err != nil {
			return nil, err
		}
		in.side = append(in.side, r)
	}
	return in, nil
}

func sideValue(key int64) string { return fmt.Sprint("side ", key) }

func (e Event) record() (topic string, r plan.Record, err error) {
	switch {
	case e.Person != nil:
		r, err = record(Persons, e.Person.ID, *e.Person, e.Person.Time)
		return Persons.Name, r, err
	case e.Auction != nil:
		r, err = record(Auctions, e.Auction.ID, *e.Auction, e.Auction.Time)
		return Auctions.Name, r, err
	}
	r, err = record(Bids, e.Bid.Auction, *e.Bid, e.Bid.Time)
	return Bids.Name, r, err
}

func record[K, V any](topic topology.Topic[K, V], key K, value V, at int64) (r plan.Record, err error) {
	r.Timestamp = at
	r.Key, err = topic.Key.Append(nil, key)
	if err == nil {
		r.Value, err = topic.Value.Append(nil, value)
	}
	return r, err
}

const (
	// stepRecords is the number of records between reads of the repartition topics.
	stepRecords = 1000
	// CommitRecords is the number of records between commits: 100 ms at a million records per second.
	CommitRecords = 100_000
)

// Play processes the whole input and commits regularly. It returns the number of records that the topology has
// read.
func (in *Input) Play(r *Run, commitEvery int) (read int64, err error) {
	if r.Reads(Side.Name) {
		if err := r.Feed(Side.Name, in.side); err != nil {
			return 0, err
		}
	}
	sinceStep, sinceCommit := 0, 0
	for _, run := range in.runs {
		if !r.Reads(run.topic) {
			continue
		}
		if err := r.Feed(run.topic, run.records); err != nil {
			return read, err
		}
		n := len(run.records)
		read += int64(n)
		sinceStep += n
		sinceCommit += n
		if sinceStep >= stepRecords {
			sinceStep = 0
			if err := r.Step(); err != nil {
				return read, err
			}
		}
		if sinceCommit >= commitEvery {
			sinceCommit = 0
			if err := r.Commit(); err != nil {
				return read, err
			}
		}
	}
	return read, r.Commit()
}
