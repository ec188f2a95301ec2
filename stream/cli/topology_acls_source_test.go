package cli

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/source"
)

type oneRow struct{}

func (oneRow) Read(_ context.Context, _ []byte, out source.Output[string, string]) error {
	return cmp.Or(out.Emit(source.Record[string, string]{Key: "k"}), out.Checkpoint([]byte("end")))
}

func TestTopologyACLsCoverSources(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	top := topology.New()
	top.TableFromSource("rows", oneRow{})
	p, err := top.Build()
	check(err)
	data, err := manifest.New(plan.Open(p).For("shop"), "shop", nil).Encode()
	check(err)
	file := filepath.Join(t.TempDir(), "plan.json")
	check(os.WriteFile(file, data, 0o600))

	l := leatAt(t, "")
	settings, _ := l.startSecured()
	l.Run("", "topology", "acls", "--file", file, "--principal", "User:app", "--apply", "--command-config", settings("admin"))
	config, err := stream.LoadProperties(settings("app"))
	check(err)
	config.AppID = "shop"
	app, err := stream.New(p, config)
	check(err)

	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx) }()
	await.True(t, "the app starts", func() bool { return app.State() == stream.Running || len(ended) > 0 })
	err = app.EndInput(ctx)
	stop()
	check(cmp.Or(<-ended, err))
}
