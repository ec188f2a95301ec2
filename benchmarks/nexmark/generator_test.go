package nexmark

import (
	"math"
	"reflect"
	"testing"
)

// The events have the proportions, sizes and hot keys of the specification, and references
// to what there is or is about to be.
func TestGenerator(t *testing.T) {
	const n, begin = 20_000, 1_800_000_000_000
	g, again := NewGenerator(7, begin), NewGenerator(7, begin)
	var persons, auctions, bids, hotAuctions, hotBidders, hotSellers int64
	var personSize, auctionSize int
	before := int64(0)
	for i := range n {
		e := g.Next()
		if e.Time() < before || e.Time() != begin+int64(i)/10 {
			t.Fatalf("event %d is at %d, behind %d", i, e.Time(), before)
		}
		before = e.Time()
		if !reflect.DeepEqual(e, again.Next()) {
			t.Fatalf("event %d differs with the same seed", i)
		}
		switch {
		case e.Person != nil:
			if e.Person.ID != firstPerson+persons {
				t.Fatalf("person %d has id %d", persons, e.Person.ID)
			}
			p := e.Person
			personSize += 2*8 + len(p.Name+p.Email+p.CreditCard+p.City+p.State+p.Extra)
			persons++
		case e.Auction != nil:
			a := e.Auction
			if a.ID != firstAuction+auctions || a.Seller < firstPerson || a.Seller >= firstPerson+persons+leadOfPersons ||
				a.Category < firstCategory || a.Category >= firstCategory+categories || a.Expires <= a.Time {
				t.Fatalf("auction %d of %d people: %+v", auctions, persons, a)
			}
			if (a.Seller-firstPerson)%hotEvery == 0 {
				hotSellers++
			}
			auctionSize += 7*8 + len(a.Item+a.Description+a.Extra)
			auctions++
		default:
			b := e.Bid
			if b.Auction < firstAuction || b.Auction >= firstAuction+auctions+leadOfAuctions || b.Bidder < firstPerson ||
				b.Bidder >= firstPerson+persons+leadOfPersons || b.Price < 100 || b.Price > 100_000_000 {
				t.Fatalf("bid of %d auctions, %d people: %+v", auctions, persons, b)
			}
			if (b.Auction-firstAuction)%hotEvery == 0 {
				hotAuctions++
			}
			if (b.Bidder-firstPerson)%hotEvery == 1 {
				hotBidders++
			}
			bids++
		}
	}
	if persons != n/50 || auctions != n/50*3 || bids != n/50*46 {
		t.Errorf("%d persons, %d auctions, %d bids", persons, auctions, bids)
	}
	for what, c := range map[string][2]float64{
		"hot auctions": {float64(hotAuctions) / float64(bids), 0.505}, "hot bidders": {float64(hotBidders) / float64(bids), 0.7525},
		"hot sellers":      {float64(hotSellers) / float64(auctions), 0.7525},
		"bytes a person":   {float64(personSize) / float64(persons) / personBytes, 1},
		"bytes an auction": {float64(auctionSize) / float64(auctions) / auctionBytes, 1},
	} {
		if math.Abs(c[0]-c[1]) > 0.1 {
			t.Errorf("%s: %.3f, want about %.3f", what, c[0], c[1])
		}
	}
}
