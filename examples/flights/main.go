// Command flights replays real flights and weather reports of 2013. See README.md.
package main

import (
	"flag"
	"log"
	"time"

	"github.com/leatlog/leat/stream/program"
)

const defaultSpeed = 2 * time.Hour

var (
	speed       = flag.Duration("speed", defaultSpeed, "how much of the week passes in one second, at most 168h")
	batch       = flag.Bool("batch", false, "process two files, print the results and exit")
	flightsFile = flag.String("flights", "examples/flights/data/flights.csv.gz", "for --batch: `FILE` with flights, sorted by time")
	weatherFile = flag.String("weather", "examples/flights/data/weather.csv.gz", "for --batch: `FILE` with weather reports, sorted by time")
	all         = flag.Bool("all", false, "for --batch: print all results, not just the top destinations")
)

func main() {
	program.ParseFlags()
	switch {
	case *batch:
		const partitions = 4
		program.Main("flights-batch", batchTopology(*flightsFile, *weatherFile, partitions), printers(newOutputs(partitions))...)
	case *speed <= 0 || *speed > week:
		log.Fatalf("--speed %v is out of range: choose a positive duration of at most 168h", *speed)
	default:
		t, tables := liveTopology(*speed)
		program.Main("flights", t, program.Serve(tables.serve))
	}
}
