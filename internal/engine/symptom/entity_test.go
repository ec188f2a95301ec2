package symptom

import (
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
)

// Each entity has the same decisions in every second for ten minutes, and then others for ten more.
func TestSetbacksOfAnEntity(t *testing.T) {
	type each = map[string]uint64 // by "kind type result"
	const (
		placed  = "command Place accepted"
		paid    = "command Pay accepted"
		refused = "command Pay rejected"
	)
	const cancelled, fired = "timeout Expire cancelled", "timeout Expire accepted"
	shop := each{placed: 5, paid: 3, cancelled: 3, fired: 2}
	for _, c := range []struct {
		name          string
		before, after each
		want          string
	}{
		{"one type of command is always rejected", each{placed: 1, paid: 1}, each{placed: 1, refused: 1}, "600 of 600 commands Pay; the last reason: no"},
		{"payments stop, and orders go on", shop, each{placed: 5, fired: 5}, "1800 of 3000 timeouts Expire were cancelled"},
		{"all calls are rejected", each{placed: 1, "result Charge accepted": 1}, each{placed: 1, "result Charge call-failed": 1}, "600 of 600 calls Charge succeeded"},
		{"a third of the calls is rejected", each{"result Charge accepted": 3}, each{"result Charge accepted": 2, "result Charge call-failed": 1}, ""},
		{"three shows are sold out", each{"command Book accepted": 5}, each{"command Book rejected": 50}, ""},
		{"most commands are rejected", each{paid: 1, refused: 50}, each{paid: 1, refused: 500}, ""},
		{"a type of command was never accepted", each{refused: 5}, each{refused: 5}, ""},
		{"a sender repeats its commands", each{paid: 1}, each{"command Pay repeated": 100}, ""},
		{"the shop closes, and the last orders expire", shop, each{fired: 2}, ""},
		{"the shop opens, and nobody has paid yet", shop, each{placed: 5}, ""},
		{"timeouts are meant to fire", each{placed: 1, fired: 1}, each{placed: 9, fired: 9}, ""},
	} {
		var e Entity
		for second := range 1200 {
			decisions := entityinfo.Decisions{}
			for text, n := range map[bool]each{true: c.before, false: c.after}[second < 600] {
				words := strings.Fields(text)
				decisions[entityinfo.Decision{Kind: words[0], Type: words[1], Result: words[2]}] = entityinfo.DecisionCount{Messages: n, Reason: "no", Keys: 1 << (second % map[bool]int{true: 3, false: 64}[words[1] == "Book"])}
			}
			got := e.Observe(time.Unix(int64(second), 0), DefaultPatience, decisions)
			healthy := c.want == "" || second < 600
			falseAlarm := healthy && len(got) > 0
			missedAlarm := !healthy && second > 660 && (len(got) != 1 || !strings.Contains(got[0].Why, c.want))
			if falseAlarm || missedAlarm {
				t.Errorf("%s: at second %d the setbacks are %+v", c.name, second, got)
				break
			}
		}
	}
}
