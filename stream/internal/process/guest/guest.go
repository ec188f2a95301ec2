// Package guest is the contract between an app and a component that runs inside it, such as a goka processor.
package guest

import (
	"context"
	"fmt"
	"net"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/security/redact"
	"github.com/leatlog/leat/state"
)

// Component is the content of a stream.Guest.
type Component struct {
	// Name identifies the guest in logs and errors.
	Name string
	// Run must block until ctx is done, which happens when the app stops. If it returns early or returns an error, the
	// app fails. The stores stay open until Run returns.
	Run func(ctx context.Context, host Host) error
}

// Host is what an app shares with a [Component].
type Host struct {
	AppID     string
	Bootstrap []string
	// Dialer opens broker connections that are already encrypted and authenticated according to Config.TLS and
	// Config.SASL.
	Dialer func(ctx context.Context, network, address string) (net.Conn, error)
	// Stores opens stores in the app's state directory, or in memory if there is none.
	Stores state.Backend
	// Topic returns the current ID of the named topic. A guest should save the ID in state.Position.Log. If the ID
	// changes, the topic has been recreated, and any state derived from it is invalid.
	Topic func(ctx context.Context, name string) (state.LogID, error)
	// ReplicationFactor is the number of replicas for new topics, or -1 for the cluster's default.
	ReplicationFactor int16
	Logger            zerolog.Logger
}

// Run runs a guest until ctx ends.
func Run(ctx context.Context, g Component, host Host) error {
	host.Logger = host.Logger.With().Str("guest", g.Name).Logger()
	switch err := g.Run(ctx, host); {
	case err != nil:
		return fmt.Errorf("guest %q: %w", g.Name, redact.Error(err))
	case ctx.Err() == nil:
		return fmt.Errorf("guest %q has ended before the app", g.Name)
	}
	return nil
}
