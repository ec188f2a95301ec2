package limit

import "testing"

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
		t.Errorf("more than the whole budget must get its turn when half of that is free: %+v", s)
	}
}
