package peers

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/cli"
	"github.com/leatlog/leat/stream"
	streamcli "github.com/leatlog/leat/stream/cli"
)

// childArgument turns this program into a measured process.
const childArgument = "child"

// runChild serves the benchmark's control commands. Given arguments, it also runs them as the leat command, so that
// leat can be profiled.
func runChild(args []string) error {
	if len(args) == 0 {
		return serveCommands()
	}
	leat := &cobra.Command{SilenceUsage: true}
	leat.AddCommand(cli.Commands(streamcli.Apps{})...)
	leat.AddCommand(streamcli.Commands()...)
	leat.SetArgs(args)
	done := make(chan error, 2)
	go func() { done <- leat.Execute() }()
	go func() { done <- serveCommands() }()
	return <-done
}

// serveCommands reads lines of tab-separated words from the standard input, and prints a number for each.
// The programs of the competitors do the same, and print 0 for commands that they do not have.
//
//	start JOB APP BROKER DIR     start a stream job; two more words are Leat's Query.Listen and Query.Advertise
//	stop                         stop the job or the producer
//	tasks                        print the number of tasks that run
//	adds                         print how often the job with hopping windows has added a record
//	records                      print the number of records that Flink has read
//	results                      print the number of results that Flink has emitted
//	heap                         print the live heap in bytes
//	profile FILE                 start a CPU profile
//	end-profile                  complete the profile, and write one of the heap to FILE.heap
//	connect BROKER               start the Java producer
//	produce TOPIC BYTES MILLIS   send records of this size for this time, and print their number
func serveCommands() (err error) {
	var app *leatApp
	var profile *os.File
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		reply := 0
		switch words := strings.Split(lines.Text(), "\t"); words[0] {
		case "start":
			app, err = startLeatApp(words[1], words[2], words[3], words[4], stream.QueryPort{Listen: words[5], Advertise: words[6]})
		case "stop":
			app.stop()
		case "tasks":
			reply = app.runningTasks()
		case "adds":
			reply = int(hoppingAdds.Load())
		case "heap":
			reply = liveHeap()
		case "profile":
			if profile, err = os.Create(words[1]); err == nil {
				err = pprof.StartCPUProfile(profile)
			}
		case "end-profile":
			pprof.StopCPUProfile()
			err = errors.Join(profile.Close(), writeHeapProfile(profile.Name()+".heap"))
		}
		if err != nil {
			return err
		}
		fmt.Println(reply)
	}
	return lines.Err()
}

func liveHeap() int {
	runtime.GC()
	runtime.GC() // it takes two collections to empty a sync.Pool
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func writeHeapProfile(name string) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	runtime.GC() // the profile shows the heap at the last collection
	return errors.Join(pprof.WriteHeapProfile(file), file.Close())
}
