//go:build !leat_production

package program

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/console"
	"github.com/leatlog/leat/stream/internal/query"
)

// defaultConsole is the default of --console in [Main].
const defaultConsole = console.DefaultAddress

// serveConsole serves the web console until stop is called. The console has its own port, because the --http address
// may be public, and because the program's pages must not share the console's origin.
func (o *options) serveConsole(ctx context.Context, r *Running) (stop func(), err error) {
	if o.console == "" || (o.batch && !o.given["console"]) {
		return func() {}, nil
	}
	if (r.Config.TLS != nil || r.Config.SASL != nil) && !o.given["console"] {
		r.log.Info().Msg("the web console is off, because it would let any user on this machine use the app's credentials: to allow that, use --console " + o.console)
		return func() {}, nil
	}
	pages, err := console.New(console.Config{ExcludeTopics: strings.Fields(strings.ReplaceAll(o.consoleExclude, ",", " ")), Logger: r.log,
		RollupApp: rollupApp(r),
		Schemas:   r.plan.SchemaConverter(r.Config.SchemaRegistry),
		Apps:      query.Port(r.Config.Query).Credentials(),
		Visitor:   console.Anonymous(client.Config{Bootstrap: r.Config.Bootstrap, Dialer: r.Config.Dialer, TLS: r.Config.TLS, SASL: r.Config.SASL})})
	if err = cmp.Or(err, console.CheckAddress(o.console)); err != nil {
		return nil, err
	}
	l, err := listen(o.console, o.given["console"])
	if err != nil {
		return nil, fmt.Errorf("--console %s: %w: choose another address, or \"\" for none", o.console, err)
	}
	r.ConsoleURL = "http://" + l.Addr().String()
	r.log.Info().Str("console", r.ConsoleURL).Msg("serving the web console")
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := pages.Serve(ctx, l); err != nil {
			r.log.Warn().Err(err).Msg("the web console has stopped")
		}
	})
	return func() {
		cancel()
		serving.Wait()
	}, nil
}

// rollupApp returns the app ID if the app rolls up metrics, or "".
func rollupApp(r *Running) string {
	for _, s := range r.plan.SubTopologies {
		for _, o := range s.Operators {
			if o.Holds == prop.HoldsSamples {
				return r.Config.AppID
			}
		}
	}
	return ""
}
