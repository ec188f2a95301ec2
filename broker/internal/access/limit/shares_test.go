package limit

import (
	"testing"

	"pgregory.net/rapid"
)

func TestSharesLeaveRoomForLighterClients(t *testing.T) {
	var s Shares[string]
	for _, c := range []struct {
		client     string
		step, want int
	}{{"first", 1, 500}, {"second", 1, 250}, {"first", 1, 500}, {"large", 200, 0}, {"light", 100, 100}} {
		for s.Allows(c.client, c.step, 1000) {
			s.Add(c.client, c.step)
		}
		if got := s.Held(c.client); got != c.want {
			t.Errorf("%s holds %d, want %d", c.client, got, c.want)
		}
	}
	s.Add("first", -500)
	if !s.Allows("large", 5000, 1000) || s.Used() != 350 || len(s.held) != 2 {
		t.Errorf("more than the whole budget must be served when half of that is free: %+v", s)
	}
}

func TestExcessCountsOnlyAgainstItsOwner(t *testing.T) {
	var s Shares[string]
	s.Add("first", 3000)
	s.Add("second", 900)
	for _, c := range []struct {
		client string
		want   int
	}{{"first", 3000}, {"second", 900}, {"third", 125}, {"fourth", 62}} {
		for s.AllowsDespiteExcess(c.client, 1, 1000) {
			s.Add(c.client, 1)
		}
		if got := s.Held(c.client); got != c.want {
			t.Errorf("%s holds %d, want %d", c.client, got, c.want)
		}
	}
	if client, held := s.Heaviest(); client != "first" || held != 3000 {
		t.Errorf("the heaviest client is %s with %d", client, held)
	}
}

// The bound of memory rests on this.
func TestBothRulesAgreeWithoutExcess(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s Shares[int]
		for range 200 {
			client := rapid.IntRange(0, 9).Draw(t, "client")
			amount := rapid.IntRange(-100, 250).Draw(t, "amount")
			allowed := amount <= 0 || s.Allows(client, amount, 1000)
			if amount > 0 && allowed != s.AllowsDespiteExcess(client, amount, 1000) {
				t.Fatalf("only one rule lets client %d have %d: %+v", client, amount, s)
			}
			if allowed {
				s.Add(client, max(amount, -s.Held(client)))
			}
		}
	})
}
