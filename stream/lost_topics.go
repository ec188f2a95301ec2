package stream

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/entity/rescue"
)

// This file connects a process to package rescue.

// OutlastLoss postpones an error that would end your program, for as long as an events topic or a vault is lost. The
// process may hold that topic's last copy, so it must stay alive until you have exported it. Run and package program do
// this by themselves. Call OutlastLoss if other code in the process fails, before you cancel Run's context or exit.
//
// It returns fatal as soon as no topic is lost, or at once if the App isn't running. It returns nil if ctx ends while a
// topic is lost. See [ErrTopicLost].
func (a *App) OutlastLoss(ctx context.Context, fatal error) error {
	if p := a.process.Load(); p != nil {
		return p.guard.Outlast(ctx, fatal)
	}
	return fatal
}

func (a *App) rescueProgram(c *client.Client) rescue.Program {
	return rescue.Program{App: a.cfg.AppID, Plan: a.plan, Client: c, StateDir: a.cfg.StateDir}
}

// openGuard sets p.copies and p.guard. The state backends must be open.
func (a *App) openGuard(ctx context.Context, p *process) error {
	cluster, err := rescue.ClusterOf(ctx, p.Client, a.cfg.Bootstrap)
	if err != nil {
		return err
	}
	program := a.rescueProgram(p.Client)
	p.copies = rescue.NewCopies(program, p.disk, a.monitor.Log)
	p.closers = append(p.closers, p.copies.Close)
	p.guard = rescue.NewGuard(rescue.Config{
		Program: program, Cluster: cluster, IDs: p.IDs, Monitor: a.monitor, Copies: p.copies,
		Settle: p.Deployer.Settle, Halt: a.halt, Resume: a.endHalt,
	})
	a.monitor.AddCheck(p.guard.Problems)
	p.Watcher.IsReportedElsewhere = func(topic string) bool {
		_, isEvents := p.IDs.Pinned(topic)
		return isEvents || p.guard.IsHalted()
	}
	return p.copies.ClearOutdated(ctx, p.IDs)
}

// watchForLosses runs the running process's guard until ctx ends.
func (a *App) watchForLosses(ctx context.Context) {
	p := a.process.Load()
	p.guard.Watch(ctx, a.watchInterval, p.queries.ServesKeys())
}

// halt implements [rescue.Config.Halt]. Running standbys notice the halt themselves.
func (a *App) halt() {
	if p := a.process.Load(); p != nil {
		for _, r := range p.runners {
			r.Halt()
		}
		p.standbys.CloseUnclaimed()
	}
}

func (a *App) endHalt() {
	if p := a.process.Load(); p != nil {
		for _, r := range p.runners {
			r.EndHalt()
		}
	}
}
