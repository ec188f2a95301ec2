// Command mutants plants known bugs in the broker and the stream engine, and fails if any of them goes undetected. The
// check that catches a bug must pass without it.
//
//	go run ./stream/internal/testenv/mutants
//
// The bugs aren't in the source files. Each is a row in one of the table_*.go files, which lists the edits that plant
// the bug and the check that must catch it: the simulator, generated programs or a package's test.
//
// Compiling Leat once per mutant would take hours. So the command applies the edits of all mutants to copies of the
// source files, and runs itself again with these copies as an overlay (see -overlay in "go help build"). Each edit is
// guarded by a switch that exists only in the overlay, and the command switches on one mutant at a time.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"time"

	"github.com/leatlog/leat/stream/internal/testenv/pool"
)

const module = "github.com/leatlog/leat/"

// runner holds what the hunts of all mutants share.
type runner struct {
	overlay   string // the file that this program was built with
	firstSeed uint64
	duration  time.Duration
	parallel  int
	clusters  *pool.Pool
	tried     []pool.Job // the clusters that must pass without a mutant
}

func main() {
	r := &runner{clusters: pool.New(runJob)}
	flag.Uint64Var(&r.firstSeed, "seed", 1, "first seed")
	flag.DurationVar(&r.duration, "duration", time.Minute, "virtual time of fault injection per cluster")
	flag.IntVar(&r.parallel, "parallel", runtime.GOMAXPROCS(0), "number of processes")
	flag.StringVar(&r.overlay, "overlay", "", "the overlay that this program was built with (set by the command itself)")
	only := flag.String("only", "", `run only this mutant ("generated" selects the mutants that generated programs must catch)`)
	count := flag.Int("count", 0, "run this many seeds per mutant, and report how many of them catch it")
	flag.Parse()

	var err error
	switch chosen := choose(*only); {
	case len(chosen) == 0:
		err = fmt.Errorf("no mutant is named %q: look up its name in table_*.go", *only)
	case r.overlay == "":
		err = rerunWithOverlay()
	case *count > 0:
		for _, m := range chosen {
			report(m, m.caughtBy.measure(r, m.name, *count))
		}
	default:
		err = r.hunt(chosen)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// choose returns the mutants that the flag --only selects.
func choose(only string) []mutant {
	return slices.DeleteFunc(slices.Clone(mutants), func(m mutant) bool {
		if only == "generated" {
			return m.caughtBy != programs{}
		}
		return only != "" && only != m.name
	})
}

// rerunWithOverlay builds this command with the edits of all mutants, and runs it with the same arguments. It plants the
// mutants that weren't chosen too, so that every run finds the same packages in the build cache.
func rerunWithOverlay() error {
	root, err := repositoryRoot()
	if err != nil {
		return err
	}
	files, err := plant(root, mutants)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "leat-mutants-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	overlay, err := files.write(dir)
	if err != nil {
		return err
	}
	arguments := []string{"run", "-overlay", overlay, module + "stream/internal/testenv/mutants", "--overlay", overlay}
	command := exec.Command("go", append(arguments, os.Args[1:]...)...)
	command.Env = append(os.Environ(), switchVariable+"=")
	command.Stdout = os.Stdout
	command.Stderr = os.Stderr
	if err := command.Run(); err != nil {
		return fmt.Errorf("run with the mutants' edits: %w", err)
	}
	return nil
}

// hunt hunts each of the mutants, and returns an error unless all are caught.
func (r *runner) hunt(mutants []mutant) error {
	begin := time.Now()
	var failures []error
	for _, m := range mutants {
		how, err := m.caughtBy.hunt(r, m.name)
		if err != nil {
			report(m, err.Error())
			failures = append(failures, fmt.Errorf("the hunt of %s failed. Its bug: %s", m.name, m.bug))
		} else {
			report(m, "caught by "+how)
		}
	}
	fmt.Printf("caught %d of %d mutants in %v\n", len(mutants)-len(failures), len(mutants), time.Since(begin).Round(time.Second))
	return errors.Join(append(failures, r.repeatWithoutMutants())...)
}

func report(m mutant, result string) { fmt.Printf("%-34s %s\n", m.name, result) }
