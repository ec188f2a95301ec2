package nexmark

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
)

// Parameters of the specification.
const (
	personsOf50  = 1
	auctionsOf50 = 3
	eventsOf50   = 50 // the other 46 are bids

	firstPerson   = 1000
	firstAuction  = 1000
	firstCategory = 10
	categories    = 5

	activePeople    = 1000 // people who bid and sell
	openAuctions    = 100  // auctions that receive bids
	leadOfPersons   = 10   // events may refer to this many people who don't exist yet
	leadOfAuctions  = 10
	hotEvery        = 100 // every hundredth auction, bidder and seller is hot
	hotAuctionRatio = 2   // half of the bids are for the hot auction
	hotBidderRatio  = 4
	hotSellerRatio  = 4
	hotChannelRatio = 2
	channels        = 10_000

	personBytes  = 200 // average sizes of events
	auctionBytes = 500
	bidBytes     = 100
)

// Event is a person, an auction or a bid.
type Event struct {
	Person  *Person
	Auction *Auction
	Bid     *Bid
}

// Time returns the time of the event in milliseconds since the Unix epoch.
func (e Event) Time() int64 {
	switch {
	case e.Person != nil:
		return e.Person.Time
	case e.Auction != nil:
		return e.Auction.Time
	}
	return e.Bid.Time
}

// Generator generates 10,000 events per second. Of 50 events, the first is a person, the next three are auctions
// and the others bids. Equal seeds produce equal events.
type Generator struct {
	random *rand.Rand
	base   int64 // time of the first event
	n      int64 // events so far
}

// NewGenerator returns a generator whose first event has the time begin, in milliseconds since the Unix epoch.
func NewGenerator(seed uint64, begin int64) *Generator {
	return &Generator{random: rand.New(rand.NewPCG(seed, 50)), base: begin}
}

// Next returns the next event.
func (g *Generator) Next() Event {
	at, place := g.timeOf(g.n), g.n%eventsOf50
	defer func() { g.n++ }()
	switch {
	case place < personsOf50:
		return Event{Person: g.person(at)}
	case place < personsOf50+auctionsOf50:
		return Event{Auction: g.auction(at)}
	}
	return Event{Bid: g.bid(at)}
}

// timeOf returns the time of event n. Events are 100 µs apart.
func (g *Generator) timeOf(n int64) int64 { return g.base + n/10 }

// lastPerson returns the zero-based index of the newest person.
func (g *Generator) lastPerson() int64 { return g.n / eventsOf50 }

func (g *Generator) lastAuction() int64 {
	return g.n/eventsOf50*auctionsOf50 + min(g.n%eventsOf50-personsOf50, auctionsOf50-1)
}

// nextPerson returns a person who is active or will appear soon.
func (g *Generator) nextPerson() int64 {
	people := g.lastPerson() + 1
	active := min(people, activePeople)
	return people - active + g.random.Int64N(active+leadOfPersons)
}

// nextAuction returns an auction that is open or will open soon.
func (g *Generator) nextAuction() int64 {
	last := max(g.lastAuction(), 0)
	first := max(last-openAuctions, 0)
	return first + g.random.Int64N(last-first+1+leadOfAuctions)
}

func (g *Generator) person(at int64) *Person {
	p := &Person{ID: firstPerson + g.lastPerson(), Time: at}
	first, last := g.one(firstNames), g.one(lastNames)
	p.Name = first + " " + last
	p.Email = fmt.Sprintf("%s@%s.com", g.text(7), g.text(5))
	p.CreditCard = fmt.Sprintf("%04d %04d %04d %04d", g.random.IntN(10000), g.random.IntN(10000), g.random.IntN(10000), g.random.IntN(10000))
	p.City = g.one(cities)
	p.State = g.one(states)
	p.Extra = g.extra(personBytes, 16+len(p.Name)+len(p.Email)+len(p.CreditCard)+len(p.City)+len(p.State))
	return p
}

func (g *Generator) auction(at int64) *Auction {
	a := &Auction{ID: firstAuction + g.lastAuction(), Time: at, Seller: g.nextPerson()}
	if g.random.IntN(hotSellerRatio) > 0 {
		a.Seller = g.lastPerson() / hotEvery * hotEvery
	}
	a.Seller += firstPerson
	a.Category = firstCategory + g.random.Int64N(categories)
	a.InitialBid = g.price()
	a.Reserve = a.InitialBid + g.price()
	// On average, openAuctions auctions are open at a time.
	horizon := g.timeOf(g.n+openAuctions*eventsOf50/auctionsOf50) - at
	a.Expires = at + 1 + g.random.Int64N(max(2*horizon, 1))
	a.Item = g.text(20)
	a.Description = g.text(100)
	a.Extra = g.extra(auctionBytes, 56+len(a.Item)+len(a.Description))
	return a
}

func (g *Generator) bid(at int64) *Bid {
	b := &Bid{Auction: g.nextAuction(), Bidder: g.nextPerson(), Price: g.price(), Time: at}
	if g.random.IntN(hotAuctionRatio) > 0 {
		b.Auction = max(g.lastAuction(), 0) / hotEvery * hotEvery
	}
	if g.random.IntN(hotBidderRatio) > 0 {
		b.Bidder = g.lastPerson()/hotEvery*hotEvery + 1
	}
	b.Auction += firstAuction
	b.Bidder += firstPerson
	if g.random.IntN(hotChannelRatio) > 0 {
		b.Channel = g.one(hotChannels)
		b.URL = "https://www.nexmark.com/" + strings.ToLower(b.Channel) + "/item.htm?query=1"
	} else {
		n := g.random.IntN(channels)
		b.Channel = fmt.Sprintf("channel-%d", n)
		b.URL = fmt.Sprintf("https://www.nexmark.com/item.htm?query=1&channel_id=%d", n)
	}
	b.Extra = g.extra(bidBytes, 32+len(b.Channel)+len(b.URL))
	return b
}

// price returns a price in cents between 1.00 and 1,000,000.00. Its logarithm is evenly distributed.
func (g *Generator) price() int64 { return int64(math.Round(math.Pow(10, g.random.Float64()*6) * 100)) }

func (g *Generator) one(of []string) string { return of[g.random.IntN(len(of))] }

// text returns a random string whose length is in [3, most].
func (g *Generator) text(most int) string { return g.letters(3 + g.random.IntN(most-2)) }

func (g *Generator) letters(n int) string {
	b := make([]byte, n)
	for i := range b {
		b[i] = 'a' + byte(g.random.IntN(26))
	}
	return string(b)
}

// extra returns letters that extend an event to about size bytes.
func (g *Generator) extra(size, has int) string {
	if has >= size {
		return ""
	}
	spread := max((size-has)/5, 1)
	return g.letters(size - has - spread + g.random.IntN(2*spread))
}

var (
	firstNames  = []string{"Peter", "Paul", "Luke", "John", "Saul", "Vicky", "Kate", "Julie", "Sarah", "Deiter", "Walter"}
	lastNames   = []string{"Shultz", "Abrams", "Spencer", "White", "Bartels", "Walton", "Smith", "Jones", "Noris"}
	cities      = []string{"Phoenix", "Los Angeles", "San Francisco", "Boise", "Portland", "Bend", "Redmond", "Seattle", "Kent", "Cheyenne"}
	states      = []string{"AZ", "CA", "ID", "OR", "WA", "WY"}
	hotChannels = []string{"Google", "Facebook", "Baidu", "Apple"}
)
