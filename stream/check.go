package stream

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/query"
)

// Check looks for mistakes that would end [App.Run] at its start: an unreachable cluster, topics that are missing or do not fit
// the topology, schemas that do not fit the output, ports that are in use, and a state directory or certificates that cannot be opened. Call it before a step that
// cannot be undone, such as admin.Reset, and not while the App runs. It changes nothing in the cluster. admin.ComparePlan checks the plan.
func (a *App) Check(ctx context.Context) (err error) {
	p := &process{}
	defer func() {
		if err = errors.Join(err, p.close()); err != nil {
			err = fmt.Errorf("stream: app %q: %w", a.cfg.AppID, err)
		}
	}()
	p.client, err = newClient(a.cfg)
	if err != nil {
		return err
	}
	p.atEnd(p.client.Close)
	if err := p.client.Reach(ctx); err != nil {
		return err
	}
	_, certsErr := certs.Open(certs.Files{KeyStore: a.cfg.Query.KeyStore, TrustStore: a.cfg.Query.TrustStore}, a.monitor.Log)
	return errors.Join(a.checkTransactions(ctx, p.client), a.newTopics(p.client, nil).Check(ctx), a.prepareSchemas(ctx, true), a.openBackends(p), certsErr,
		checkPort("Config.Query.Listen", a.cfg.Query.Listen, query.Off),
		checkPort("Config.LivenessListen", a.cfg.LivenessListen, member.LivenessOff))
}

// checkPort returns an error if the process cannot listen at the address in a field of Config.
func checkPort(field, address, off string) error {
	if address == "" || address == off {
		return nil
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("%s: %w: use another address or %q", field, err, off)
	}
	return l.Close()
}
