package pool

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/leatlog/leat/stream/internal/testenv/appsim"
)

// role is an environment variable that is set in workers.
const role = "LEAT_CHILD_WORKER"

// serveIfWorker runs jobs and ends the process if this is a worker.
func serveIfWorker(run RunFunc) {
	if os.Getenv(role) == "" {
		return
	}
	out := os.Stdout
	os.Stdout = os.Stderr // keep other output out of the result stream
	results := json.NewEncoder(out)
	progress := func() { _, _ = out.WriteString("\n") } // a blank line shows that we're alive, and the JSON decoder skips it
	jobs := json.NewDecoder(os.Stdin)
	for {
		var j Job
		if err := jobs.Decode(&j); err == io.EOF {
			os.Exit(0)
		} else if err != nil {
			panic(err)
		}
		if err := results.Encode(run(j, progress)); err != nil {
			panic(err)
		}
	}
}

// worker is a subprocess that runs one job at a time. It is started on demand, and restarted if it dies.
type worker struct {
	ctx      context.Context
	patience time.Duration
	process  *exec.Cmd
	jobs     io.WriteCloser
	results  *json.Decoder
	said     *bytes.Buffer // its standard error
	hangs    *time.Timer   // ends the process, unless the job reports progress in time
}

// progressReader reads a worker's output, and resets the worker's hang timer on every read.
type progressReader struct {
	output io.Reader
	w      *worker
}

func (r progressReader) Read(p []byte) (int, error) {
	n, err := r.output.Read(p)
	r.w.hangs.Reset(r.w.patience)
	return n, err
}

func (w *worker) start() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	w.said = new(bytes.Buffer)
	process := exec.CommandContext(w.ctx, program)
	process.Stderr = w.said
	// There is one worker per core, so limit each to one thread. Its live heap is small, so it can also collect garbage
	// less often.
	process.Env = append([]string{"GOMAXPROCS=1", "GOGC=400"}, os.Environ()...)
	process.Env = append(process.Env, role+"=1")
	w.jobs, err = process.StdinPipe()
	if err != nil {
		return err
	}
	results, err := process.StdoutPipe()
	if err != nil {
		return err
	}
	w.results = json.NewDecoder(progressReader{results, w})
	if err := process.Start(); err != nil {
		return err
	}
	w.process = process
	return nil
}

// run sends a job to the worker's child process and waits for the result. If the process dies, the returned error
// includes what the process wrote to standard error.
func (w *worker) run(j Job) (result appsim.Result, err error) {
	if w.process == nil {
		if err := w.start(); err != nil {
			return result, fmt.Errorf("no process for seed %d: %w", j.Seed, err)
		}
	}
	process := w.process.Process
	w.hangs = time.AfterFunc(w.patience, func() { _ = process.Signal(syscall.SIGQUIT) }) // it prints the stacks of all goroutines
	defer w.hangs.Stop()
	if err = json.NewEncoder(w.jobs).Encode(j); err == nil {
		err = w.results.Decode(&result)
	}
	if err == nil {
		return result, nil
	}
	if ended := w.stop(); ended != nil {
		err = ended
	}
	return result, fmt.Errorf("the process that ran seed %d died: %w\n%s", j.Seed, err, w.said)
}

// stop ends the process.
func (w *worker) stop() error {
	if w.process == nil {
		return nil
	}
	_ = w.jobs.Close()
	err := w.process.Wait()
	w.process = nil
	return err
}
