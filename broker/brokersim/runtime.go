package brokersim

import (
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/scheduling"
)

// runtime returns the clock and the tasks of a process.
func (p *process) runtime() scheduling.Runtime {
	s := p.node.c.s
	return scheduling.Runtime{
		Now:       p.node.time,
		AfterFunc: p.life.AfterFunc,
		Go: func(f func()) {
			pause := s.Between(0, 50*time.Microsecond)
			if s.Chance(200) {
				pause = s.Between(0, 4*time.Millisecond)
			}
			p.life.GoAfter(pause, f)
		},
		Wait: s.wait,
	}
}

// observedLog wraps a process's metadata log, and checks the entries and leader changes that the quorum delivers.
type observedLog struct {
	*node.MetadataLog
	p *process
}

// Apply implements quorum.StateMachine.
func (l observedLog) Apply(e quorum.Entry) {
	c := l.p.node.c
	value := digestOf(e.Value)
	c.checks.entry(l.p.node.id, e.Offset, e.Epoch, value)
	c.s.note("metadata", int64(l.p.node.id), e.Offset, int64(value))
	c.administration.observe(l.Image(), e)
	l.MetadataLog.Apply(e)
	l.noteNewest()
}

// Restore implements quorum.StateMachine.
func (l observedLog) Restore(offset int64, epoch int32, snapshot []byte) error {
	if len(snapshot) > 0 {
		l.p.node.c.stats.SnapshotsRestored++
	}
	err := l.MetadataLog.Restore(offset, epoch, snapshot)
	l.noteNewest()
	return err
}

func (l observedLog) noteNewest() {
	if c := l.p.node.c; l.Image().Offset() > c.newest.Offset() {
		c.checkMoves(l.Image())
		c.newest = l.Image()
	}
}

// LeaderChanged implements quorum.StateMachine.
func (l observedLog) LeaderChanged(leader, epoch int32) {
	if leader == l.p.node.id {
		l.p.node.c.stats.ControllerElections++
		l.p.node.c.checks.controller(leader, epoch)
	}
	l.MetadataLog.LeaderChanged(leader, epoch)
}
