package peer

import "testing"

func TestHistoryShowsOldCopies(t *testing.T) {
	running := History{}.Begin(100).Extend(200)
	later := running.Extend(300)
	for name, c := range map[string]struct {
		history  History
		outdated bool
	}{
		"same run":                {later.Extend(400), false},
		"restart":                 {later.Begin(400), false},
		"clock went back":         {later.Extend(10).Begin(20).Begin(400), false},
		"history was lost":        {History{}.Begin(400), false},
		"node without a history":  {nil, false},
		"copy":                    {running.Begin(400), true},
		"copy that started twice": {running.Begin(400).Begin(500), true},
	} {
		if got := c.history.Lacks(later.End()); got != c.outdated {
			t.Errorf("%s: outdated is %v", name, got)
		}
	}
}
