package program

import (
	"errors"
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

func TestHelpGroupsEveryFlag(t *testing.T) {
	flags := flag.NewFlagSet("clicks", flag.ContinueOnError)
	new(options).register(flags, "")
	flags.Duration("window", time.Minute, "size of the windows")
	var out strings.Builder
	help{flags: flags, all: true}.print(&out)
	own, _, _ := strings.Cut(out.String(), commonFlags.title)
	if strings.Count(own, "\n  --") != 1 || !strings.Contains(own, "size of the windows (default: 1m0s)") {
		t.Errorf("only --window belongs to the program; add any other flag to otherFlags:\n%s", own)
	}
	flags.VisitAll(func(f *flag.Flag) {
		if !strings.Contains(out.String(), "\n  --"+f.Name+" ") && !strings.Contains(out.String(), "\n  --"+f.Name+"\n") {
			t.Errorf("--help=all doesn't describe --%s", f.Name)
		}
	})
}

func TestHelpShowsTheFlagsThatApply(t *testing.T) {
	helpOf := func(top *topology.Topology, argument string) string {
		var out strings.Builder
		p := New("job", top)
		p.Args = []string{argument}
		p.Stdout = &out
		if err := p.Run(t.Context()); !errors.Is(err, flag.ErrHelp) {
			t.Fatal(err)
		}
		return out.String()
	}
	helpFor := func(p *plan.Physical) string {
		var out strings.Builder
		if _, err := parse("job", []string{"--help"}, &out, "", func() *plan.Physical { return p }); !errors.Is(err, flag.ErrHelp) {
			t.Fatal(err)
		}
		return out.String()
	}
	job := topology.New()
	job.From(topology.NewTopic("in", serde.String, serde.String))
	filter := topology.New()
	filter.FromSource("lines", file.Lines(file.Stdin))
	for _, c := range []struct{ name, help, has, lacks string }{
		{"a job", helpOf(job, "--help"), "--drain --rescale", "--export-events"},
		{"a job in full", helpOf(job, "--help=all"), "--rescale N", "--restart-source"},
		{"a filter", helpOf(filter, "-h"), "--restart-source", "--until-end"},
		{"an entity", helpFor(&plan.Physical{Entities: []entityinfo.Entity{{Name: "accounts"}}}), "--export-events", "--restart-source"},
		{"an unknown topology", helpFor(nil), "--until-end", "--restart-source"},
	} {
		if !strings.Contains(c.help, c.has) || strings.Contains(c.help, c.lacks) {
			t.Errorf("the help of %s should have %s, and not %s:\n%s", c.name, c.has, c.lacks, c.help)
		}
	}
}
