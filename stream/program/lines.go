package program

import (
	"bufio"
	"context"
	"fmt"
	"io"

	"github.com/leatlog/leat/topology"
)

// maxLine is the length of the longest line in bytes. Brokers accept no longer records by default.
const maxLine = 1 << 20

// ReadLines writes each line of the standard input to a topic. When the input ends, the program processes everything that is in
// its topics, emits the windows that are still open (see [stream.App.EndInput]), and ends.
//
// If the input is a pipe or a file, the program works like a filter. It starts without old data, unless it uses a cluster or
// --data-dir, and [Print] prints only the final result.
func ReadLines[K any](topic topology.Topic[K, string]) Part {
	declare := func(t *topology.Topology) { t.Declare(topic) }
	return Part{isInput: true, declare: declare, run: func(ctx context.Context, r *Running) error {
		w := r.App.Writer(topic)
		if !r.batch {
			if err := r.AwaitReady(ctx); err != nil {
				return err
			}
			fmt.Fprintln(r.stderr, "Type some lines. Ctrl-D ends the program.")
		}
		lines, failed := scan(ctx, r.stdin)
		next := func() (line string, ok bool) {
			select {
			case line, ok = <-lines:
			case <-ctx.Done(): // a read of a terminal may never end
			}
			return line, ok
		}
		for line, ok := next(); ok; line, ok = next() {
			records := []*topology.Record[K, string]{{Value: line}}
			for len(lines) > 0 {
				records = append(records, &topology.Record[K, string]{Value: <-lines})
			}
			if err := w.WriteRecords(ctx, records...); err != nil {
				return err
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := <-failed; err != nil {
			return fmt.Errorf("read the standard input: %w", err)
		}
		if err := r.finish(ctx); err != nil {
			return err
		}
		return errProcessed
	}}
}

// scan returns the lines of a file until ctx ends, and then an error or nil. It cannot interrupt a read, so its goroutine can
// outlive ctx.
func scan(ctx context.Context, file io.Reader) (<-chan string, <-chan error) {
	lines := make(chan string, 4096)
	failed := make(chan error, 1)
	go func() {
		defer close(lines)
		s := bufio.NewScanner(file)
		s.Buffer(nil, maxLine)
		for s.Scan() {
			select {
			case lines <- s.Text():
			case <-ctx.Done():
				failed <- ctx.Err()
				return
			}
		}
		failed <- s.Err()
	}()
	return lines, failed
}
