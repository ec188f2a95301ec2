package program_test

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

func TestResultsArePrintedWhileThePipeIsOpen(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	top := topology.New()
	typed := fromStdin(top)
	typed.To(lines)
	typed.GroupBy("by-line", strings.ToLower).Count("counts").To(counts)
	stdin, keyboard := io.Pipe()
	screen, stdout := io.Pipe()
	p := program.New("words", top, program.Print(lines), program.Print(counts))
	p.Args = []string{}
	p.Stdin = io.MultiReader(strings.NewReader("Be\n"), stdin)
	p.Stdout = stdout
	p.Stderr = io.Discard
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	go func() { stdout.CloseWithError(p.Run(ctx)) }()

	printed := map[string]int{}
	output := bufio.NewScanner(screen)
	for output.Scan() {
		printed[output.Text()]++
		if len(printed) == 2 {
			keyboard.Close()
		}
	}
	if output.Err() != nil || printed[" Be"] != 1 || printed["be 1"] != 1 {
		t.Errorf("printed %v, and ended with %v", printed, output.Err())
	}
}
