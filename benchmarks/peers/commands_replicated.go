package peers

import (
	"context"
	"fmt"
)

// runReplicated is like [commands.run], but a reply survives the loss of a machine, and every connection between two
// processes has a round trip of [roundTrip]. Leat has three brokers, and PostgreSQL has a synchronous standby.
func (w commands) runReplicated(ctx context.Context, t *trial) error {
	n := newNetwork()
	t.scope.onReset(n.close)
	start := t.startReplicatedAccounts
	if family(t.system) == family(postgres) {
		start = t.startReplicatedEventTable
	}
	store, profiled, err := start(ctx, n)
	if err != nil {
		return err
	}
	n.roundTrip.Store(int64(roundTrip))
	var all []call
	t.nextSample = func(ctx context.Context) error {
		if err := w.record(ctx, t, store, profiled, &all); err != nil {
			return err
		}
		return checkEvents(ctx, store, all)
	}
	return t.nextSample(ctx)
}

// startReplicatedAccounts starts three brokers and an app behind the proxies of n. It also returns the app's process.
func (t *trial) startReplicatedAccounts(ctx context.Context, n *network) (eventStore, *process, error) {
	b, err := t.startLeatCluster(ctx, 3, n, "group.initial.rebalance.delay.ms=0")
	if err != nil {
		return nil, nil, err
	}
	s, err := t.newAccounts(ctx, b, partitions, partitions)
	if err != nil {
		return nil, nil, err
	}
	if err := s.proxyQueryPorts(1); err != nil {
		return nil, nil, err
	}
	err = s.startApp(ctx)
	return s, s.engine, err
}

// startReplicatedEventTable starts a primary and a standby. The callers and the standby reach the primary through a
// proxy of n. A commit waits until both servers have synced it.
func (t *trial) startReplicatedEventTable(ctx context.Context, n *network) (eventStore, *process, error) {
	primary, err := t.startPostgres(ctx, initdb)
	if err != nil {
		return nil, nil, err
	}
	proxy, err := n.proxy(primary.address, false)
	if err != nil {
		return nil, nil, err
	}
	table, err := t.createEventTable(ctx, proxy, primary.process, t.connections(n))
	if err != nil {
		return nil, nil, err
	}
	// The standby will replicate from the address that it was copied from.
	standby, err := t.startPostgres(ctx, []string{"pg_basebackup", "-d", postgresURL(proxy), "--write-recovery-conf", "--checkpoint=fast", "--no-sync"})
	if err != nil {
		return nil, nil, err
	}
	for _, statement := range []string{"ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()"} {
		if _, err := table.pool.Exec(ctx, statement); err != nil {
			return nil, nil, err
		}
	}
	return table, nil, retry(ctx, func() error { return table.checkStandby(ctx) }, standby.process, primary.process)
}

// checkStandby returns an error unless commits wait for a standby.
func (s eventTable) checkStandby(ctx context.Context) error {
	var state string
	if err := s.pool.QueryRow(ctx, "SELECT sync_state FROM pg_stat_replication").Scan(&state); err != nil {
		return fmt.Errorf("look for the standby: %w", err)
	}
	if state != "sync" {
		return fmt.Errorf("the standby's state is %q instead of \"sync\"", state)
	}
	return nil
}
