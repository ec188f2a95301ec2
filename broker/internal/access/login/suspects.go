package login

import (
	"errors"
	"net"
	"time"
)

// ErrSuspect ends a login that got no slot, because its host only ever fails.
var ErrSuspect = errors.New("all logins from this address have failed, and it tries too often: " +
	"correct its clients, or set connection.failed.authentication.delay.ms=0")

// suspectInterval is the time between two logins of a suspect.
const suspectInterval = time.Second

// Record notes the result of a login for [Ticket.SlowSuspect]. A login that the gate ended does not count.
func (g *Gate) Record(client net.Addr, err error) {
	if !errors.Is(err, ErrCrowded) && !errors.Is(err, ErrTimeout) {
		g.suspects.Record(networkOf(client), err == nil)
	}
}

// SlowSuspect makes [Ticket.Work] wait for a slot, once, if all logins of the host have failed.
func (t *Ticket) SlowSuspect() { t.needsSlot = true }

// lockHost waits until no other login of the host is ahead of this one, and takes the turn of the host.
func (t *Ticket) lockHost() error {
	if err := t.take(t.host.turn); err != nil || !t.needsSlot {
		return err
	}
	// The check follows the wait, because a flood fills the queue before its first logins have failed.
	latest := t.entered.Add(t.gate.timeout * 4 / 5) // the rest is for the login itself
	slot, suspect := t.gate.suspects.Reserve(t.network, suspectInterval, latest)
	if !suspect {
		return nil
	}
	<-t.host.turn
	t.needsSlot = false
	// A login without a slot waits too. Otherwise its client would retry at once.
	if err := Sleep(t.Context, min(time.Until(slot), time.Until(latest))); err != nil {
		return err
	}
	if slot.After(latest) && t.gate.suspects.Contains(t.network) { // another login may have succeeded meanwhile
		return ErrSuspect
	}
	return t.take(t.host.turn)
}
