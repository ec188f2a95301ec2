// Command goka runs a goka program inside a Leat app. goka counts the clicks of each user, and the topology of the app adds
// windows, which goka does not have. See README.md.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lovoo/goka"
	"github.com/lovoo/goka/codec"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/gokastream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// window is the size of the windows.
const window = 5 * time.Second

// The topics. The key is the user.
var (
	clicks    = topology.NewTopic("clicks", serde.String, serde.String, topology.Partitions(2))
	perWindow = topology.NewTopic("clicks-per-window", serde.Windowed(serde.String, window), serde.Int64, topology.Partitions(2))
)

// totals is the goka program. It keeps the number of clicks of each user in its table.
func totals() *goka.GroupGraph {
	return goka.DefineGroup("clicks-per-user",
		goka.Input(goka.Stream(clicks.Name), new(codec.String), func(ctx goka.Context, _ any) {
			total, _ := ctx.Value().(int64) // nil before the first click of a user
			ctx.SetValue(total + 1)
		}),
		goka.Persist(new(codec.Int64)),
	)
}

// countPerWindow counts the clicks of each user in each window.
func countPerWindow() *topology.Topology {
	t := topology.New()
	t.From(clicks).GroupByKey().Window(topology.Tumbling(window).Grace(time.Second)).
		Count("clicks-per-window", topology.OnWindowClose()).To(perWindow)
	return t
}

func main() { program.Main("goka", countPerWindow(), parts()...) }

// parts returns what runs beside the topology.
func parts() []program.Part {
	guest := gokastream.NewGuest(totals())
	return []program.Part{
		program.Configure(func(c *stream.Config) { c.Guests = []stream.Guest{guest} }),
		program.Go(click),
		program.PrintFunc(perWindow, func(r *topology.Record[topology.WindowedKey[string], int64]) string {
			line := fmt.Sprintf("%s  %-6s  %2d clicks in %v", r.Key.StartTime().Local().Format(time.TimeOnly), r.Key.Key, r.Value, window)
			if table := guest.Processor(); table != nil && table.Recovered() {
				if total, err := table.Get(r.Key.Key); err == nil { // otherwise its partition is being moved
					line += fmt.Sprintf(", %d in total", total)
				}
			}
			return line
		}),
	}
}

// click writes clicks of random users.
func click(ctx context.Context, r *program.Running) error {
	w := r.App.Writer(clicks)
	users := []string{"ada", "edsger", "grace", "ken", "leslie"}
	tick := time.Tick(100 * time.Millisecond)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		if err := w.Write(ctx, users[rand.IntN(len(users))], "click"); err != nil {
			return err
		}
	}
}
