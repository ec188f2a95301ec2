package task_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/leatlog/leat/topology"
)

// Orders are joined with prices, and one of the two topics has records with wrong dates. That topic arrives in small
// chunks, so some chunks end with a wrong date, while the other topic has been fetched completely.
func TestWrongDateAtTheEndOfAChunk(t *testing.T) {
	const twoMonths = 62 * 24 * 3600_000
	for _, affected := range []string{"events", "rows"} {
		for chunk := 1; chunk <= 4; chunk++ {
			t.Run(fmt.Sprintf("%s in chunks of %d", affected, chunk), func(t *testing.T) {
				top := topology.New()
				top.From(topic("events")).JoinTable(top.From(topic("rows")).ToTable("table"), pair).To(topic("out"))
				w := newWorld(t, top, rand.New(rand.NewPCG(1, 1)))

				var want []string
				for n := range int64(12) {
					price := fmt.Sprint("price ", n)
					w.send(event{Topic: "rows", Value: price, At: 10 * n})
					w.send(event{Topic: "events", Value: fmt.Sprint(n), At: 10*n + 5})
					want = append(want, fmt.Sprint(n, "+", price))
					if n%4 == 1 {
						w.send(event{Topic: affected, Value: price, At: twoMonths})
						if affected == "events" {
							want = append(want, price+"+"+price)
						}
					}
				}

				for range 100 {
					w.now += 60
					w.poll()
					for _, p := range w.tasks {
						for source, spec := range p.sub.Sources {
							if spec.Name == affected {
								w.fetch(p, source, chunk)
							} else {
								w.fetch(p, source, 1000)
							}
						}
						for w.run(p, 1000) > 0 {
							w.commit(p)
						}
					}
				}
				w.settle(time.Second)
				w.expect(want)
				if w.surprises > 0 {
					t.Errorf("%d records were counted as out of order", w.surprises)
				}
			})
		}
	}
}
