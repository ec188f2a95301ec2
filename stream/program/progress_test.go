package program_test

import (
	"context"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestTerminalShowsTheProgressOfARebuild(t *testing.T) {
	slow.Test(t)
	c := newRecorded(t)
	c.write("in", true, "1 k v")
	held, release := context.WithCancel(t.Context())
	defer release()
	counting := func(version int) *topology.Topology {
		top := topology.New()
		top.From(topology.NewTopic("in", serde.String, serde.String)).Filter(func(string) bool {
			if version == 2 {
				<-held.Done()
			}
			return true
		}).GroupByKey().Count("totals", topology.Version(version))
		return top
	}
	c.deploy(counting(1))
	asOnTerminal := program.Configure(func(cfg *stream.Config) { cfg.Logger = cfg.Logger.Level(zerolog.WarnLevel) })
	var log lockedLog
	p := program.New("app", counting(2), asOnTerminal)
	p.Args = []string{"--bootstrap", c.addr, "--data-dir", c.dir, "--http", "", "--until-end"}
	p.Stderr = &log
	ended := make(chan error, 1)
	go func() { ended <- p.Run(t.Context()) }()
	await.True(t, "the program shows the progress", func() bool { return strings.Contains(log.String(), "rebuilding totals: 0% of") })
	release()
	c.must(<-ended)
}
