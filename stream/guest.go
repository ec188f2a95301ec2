package stream

import (
	"context"
	"fmt"
	"net"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/state"
)

// Guest is a program that runs inside an App and shares its connection settings and stores. Package gokastream has a guest
// for processors of goka.
type Guest interface {
	// Name identifies the guest in logs and errors.
	Name() string
	// Run runs until ctx ends, which happens when the App stops. The stores stay open until Run returns. The App fails if Run
	// returns an error or ends before ctx.
	Run(ctx context.Context, host Host) error
}

// Host is what an App shares with a [Guest].
type Host struct {
	AppID     string
	Bootstrap []string
	// Dialer opens connections that are encrypted and logged in, as Config.TLS and Config.SASL say.
	Dialer func(ctx context.Context, network, address string) (net.Conn, error)
	// Stores opens stores in the state directory of the App, or in memory if it has none.
	Stores state.Backend
	// Topic returns the id of the topic that has a name now. A guest records it as state.Position.Log. If the id has changed, the
	// topic was deleted and created again, and what the guest has stored of it is invalid.
	Topic func(ctx context.Context, name string) (state.LogID, error)
	// ReplicationFactor is that of new topics; -1 is the default of the cluster.
	ReplicationFactor int16
	Logger            zerolog.Logger
}

// runGuest runs a guest until ctx ends.
func runGuest(ctx context.Context, g Guest, host Host) error {
	host.Logger = host.Logger.With().Str("guest", g.Name()).Logger()
	switch err := g.Run(ctx, host); {
	case err != nil:
		return fmt.Errorf("guest %q: %w", g.Name(), err)
	case ctx.Err() == nil:
		return fmt.Errorf("guest %q has ended before the app", g.Name())
	}
	return nil
}
