package nexmark

import (
	"maps"
	"slices"
)

// These functions share no code or constants with the queries, so that one mistake can't affect both.

func personsByID(events []Event) map[int64]*Person {
	found := map[int64]*Person{}
	for _, e := range events {
		if e.Person != nil {
			found[e.Person.ID] = e.Person
		}
	}
	return found
}

// expectLocalSellers computes the results of q3. Like the original query, it joins without a time window.
func expectLocalSellers(events []Event) (all []Result) {
	people := personsByID(events)
	for _, e := range events {
		if e.Auction == nil || e.Auction.Category != 10 {
			continue
		}
		if p := people[e.Auction.Seller]; p != nil && slices.Contains([]string{"OR", "ID", "CA"}, p.State) {
			all = append(all, Result{Auction: e.Auction.ID, Person: p.ID, Name: p.Name, City: p.City, State: p.State})
		}
	}
	return all
}

func expectHotAuctions(events []Event) []Result {
	type auctionWindow struct{ auction, start int64 }
	counts := map[auctionWindow]int64{}
	for _, e := range events {
		if b := e.Bid; b != nil {
			for start := b.Time - b.Time%2000; start > b.Time-10_000; start -= 2000 {
				counts[auctionWindow{b.Auction, start}]++
			}
		}
	}
	var all []Result
	for w, count := range counts {
		all = append(all, Result{Start: w.start, Auction: w.auction, Amount: count})
	}
	return highestPerWindow(all)
}

func expectHighestBids(events []Event) (all []Result) {
	for _, e := range events {
		if b := e.Bid; b != nil {
			all = append(all, Result{Start: b.Time - b.Time%10_000, Auction: b.Auction, Person: b.Bidder, Amount: b.Price})
		}
	}
	return highestPerWindow(all)
}

func highestPerWindow(all []Result) []Result {
	highest := map[int64]int64{}
	for _, r := range all {
		highest[r.Start] = max(highest[r.Start], r.Amount)
	}
	return slices.DeleteFunc(all, func(r Result) bool { return r.Amount < highest[r.Start] })
}

func expectNewSellers(events []Event) (all []Result) {
	people := personsByID(events)
	counts := map[*Person]int64{}
	for _, e := range events {
		if e.Auction == nil {
			continue
		}
		if p := people[e.Auction.Seller]; p != nil && p.Time/10_000 == e.Auction.Time/10_000 {
			counts[p]++
		}
	}
	for p, count := range counts {
		all = append(all, Result{Start: p.Time - p.Time%10_000, Person: p.ID, Name: p.Name, Amount: count})
	}
	return all
}

func expectBidderSessions(events []Event) (closed []Result) {
	open := map[int64]Result{}
	for _, e := range events {
		b := e.Bid
		if b == nil {
			continue
		}
		session, continues := open[b.Bidder]
		if continues && b.Time-session.End > 10_000 {
			closed = append(closed, session)
			continues = false
		}
		if !continues {
			session = Result{Start: b.Time, Person: b.Bidder}
		}
		session.End = b.Time
		session.Amount++
		open[b.Bidder] = session
	}
	return slices.AppendSeq(closed, maps.Values(open))
}
