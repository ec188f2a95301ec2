// Command queue is a work queue. It retries failed jobs later, and puts them aside if they keep failing. See README.md.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	mathrand "math/rand/v2"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

var interval = flag.Duration("interval", 500*time.Millisecond, "time between two new jobs; 0 for none")

// parts run alongside the topology.
var parts = []program.Part{program.Go(addJobs), program.PrintFunc(done, show), program.PrintFunc(failed, show)}

func main() {
	program.ParseFlags()
	program.Main("queue", queueTopology(deliver), parts...)
}

// addJobs adds jobs for random people.
func addJobs(ctx context.Context, r *program.Running) error {
	w := r.App.Writer(jobs)
	people := []string{"ada", "bob", "cyd", "dan", "nobody"}
	tick := time.Tick(*interval)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		if err := w.Write(ctx, rand.Text()[:8], Job{To: people[mathrand.IntN(len(people))], Text: "hello"}); err != nil {
			return err
		}
	}
}

// deliver simulates a service that fails half of the time. The result depends only on the job and the attempt, so that a
// job that runs again after a crash ends in the same way.
func deliver(id string, j Job, attempt int) error {
	if j.To == "nobody" {
		return errors.New("unknown mailbox")
	}
	h := fnv.New32a()
	fmt.Fprint(h, id, "/", attempt)
	if h.Sum32()%2 == 0 {
		return errors.New("mailbox is busy")
	}
	return nil
}

// show describes the result of a job.
func show(r *topology.Record[string, Result]) string {
	result := fmt.Sprintf("delivered at attempt %d", r.Value.Attempts)
	if r.Value.Error != "" {
		result = fmt.Sprintf("given up after %d attempts: %s", r.Value.Attempts, r.Value.Error)
	}
	return fmt.Sprintf("%s  %s  to %-7s %s", r.Time.Local().Format(time.TimeOnly), r.Key, r.Value.Job.To, result)
}
