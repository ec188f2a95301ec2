package program_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
)

func TestProgramThatIsTooLargeIsRefused(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	withFilters := func(count int, nameOf func(i int) string) appVersion {
		return func(in *topology.Stream[string, string]) {
			in.ToTable("latest")
			for i := range count {
				in = in.Filter(func(string) bool { return true }, topology.Named(nameOf(i)))
			}
			in.ToTable("filtered")
		}
	}
	short := func(i int) string { return fmt.Sprint("f", i) }
	repetitive := func(i int) string { return strings.Repeat("f", 200_000) + short(i) }
	random := func(int) string {
		var name strings.Builder
		for name.Len() < 200_000 {
			name.WriteString(rand.Text())
		}
		return name.String()
	}
	firstStart := newApp(t)
	firstStart.refuses(withFilters(12_000, short), "limit of 131072 elements")
	firstStart.refuses(withFilters(25, random), "limit of 8388608 compressed bytes")

	app := deployFirst(t, withFilters(1, short))
	for _, arguments := range [][]string{nil, {"--plan"}, {"--reset", "--yes"}} {
		app.refuses(withFilters(12_000, short), "limit of 131072 elements", arguments...)
		app.refuses(withFilters(25, random), "limit of 8388608 compressed bytes", arguments...)
	}
	app.accepts(withFilters(25, repetitive)) // its 10 MB fit after compression
}
