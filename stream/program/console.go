//go:build !leat_production

package program

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/tool/console"
)

// defaultConsole is the default of --console in [Main].
const defaultConsole = console.DefaultAddress

// serveConsole serves the web console until stop is called. It has its own port, because the address of --http can be
// public, and because the pages of the program must not share an origin with it.
func (o *options) serveConsole(ctx context.Context, r *Running) (stop func(), err error) {
	if o.console == "" || (o.batch && !o.given["console"]) {
		return func() {}, nil
	}
	if (r.Config.TLS != nil || r.Config.SASL != nil) && !o.given["console"] {
		r.log.Info().Msg("the web console is off, because all accounts of this machine could use the app's login through it: " +
			"to allow that, use --console " + o.console)
		return func() {}, nil
	}
	pages, err := console.New(console.Config{ExcludeTopics: strings.Fields(strings.ReplaceAll(o.consoleExclude, ",", " ")), Logger: r.log,
		RollupApp: rollupApp(r),
		Schemas:   r.plan.SchemaConverter(r.Config.SchemaRegistry),
		Apps:      status.Credentials{Token: r.Config.Query.Token, Files: certs.Files{KeyStore: r.Config.Query.KeyStore, TrustStore: r.Config.Query.TrustStore}},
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

// rollupApp returns the id of the app if it rolls up metrics, or "".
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
