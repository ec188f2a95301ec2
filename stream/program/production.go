//go:build leat_production

package program

import (
	"context"
	"errors"

	"github.com/leatlog/leat/topology"
)

// This file replaces broker.go and console.go, the only files that import the broker and the console.

const isProduction = true

const defaultConsole = ""

func (*cluster) startBroker(context.Context, *options) error {
	return errors.New("the program was built with the tag leat_production, so it has no broker of its own: " +
		"name a cluster with --bootstrap, --command-config, --profile or KAFKA_BOOTSTRAP_SERVERS")
}

func (o *options) serveConsole(context.Context, *topology.Plan, *Running) (stop func(), err error) {
	if o.console != "" {
		return nil, errors.New("the program was built with the tag leat_production, so it has no web console: leave out --console, and run `leat console`")
	}
	return func() {}, nil
}
