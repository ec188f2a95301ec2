package program_test

import (
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

// The last window is printed although nothing closes it, and a second run continues it. So is the day that sums up
// the hours behind another repartition. Most partitions stay empty.
func TestOpenWindowsAtTheEndOfInput(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir := t.TempDir()
	run := func(input string, want ...string) {
		t.Helper()
		out := topology.NewTopic("out", serde.String, serde.Int64, topology.Compacted())
		top := topology.New()
		hours := top.FromSource("in", file.Lines(file.Stdin), topology.Partitions(8), topology.EventTime(func(line string) time.Time {
			hour, _ := strconv.Atoi(line)
			return time.Unix(int64(hour)*3600, 0)
		}))
		all := hours.GroupBy("all", func(string) string { return "all" })
		counts := all.Window(topology.Tumbling(time.Hour).Grace(0)).Count("n", topology.OnWindowClose())
		name := func(unit string, length int64) func(topology.WindowedKey[string], int64) (string, int64) {
			return func(k topology.WindowedKey[string], n int64) (string, int64) {
				return unit + strconv.FormatInt(k.Start/length, 10), n
			}
		}
		day := counts.Stream().GroupBy("day", func(int64) string { return "day" }).Window(topology.Tumbling(24 * time.Hour))
		sums := day.Reduce("sum", func(a, b int64) int64 { return a + b }, topology.OnWindowClose())
		counts.Stream().Map(name("hour", 3600_000)).To(out)
		sums.Stream().Map(name("day", 24*3600_000)).To(out)

		var printed strings.Builder
		p := program.New("file", top, program.Print(out))
		p.Args = []string{"--http", "", "--data-dir", dir}
		p.Stdin = strings.NewReader(input)
		p.Stdout = &printed
		p.Stderr = io.Discard
		if err := p.Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := strings.Fields(printed.String()); !slices.Equal(got, want) {
			t.Errorf("printed %q, want %q", got, want)
		}
	}
	run("1\n1\n2\n", "day0", "3", "hour1", "2", "hour2", "1")
	run("2\n3\n", "day0", "5", "hour2", "2", "hour3", "1") // the first hour was final
}
