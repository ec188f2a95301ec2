// Package eventsource runs event-sourced entities, with request-reply commands, per-key histories, rebuilds and
// sagas. It works on any Kafka cluster. See docs/guides/event-sourcing.md for an introduction.
//
// An entity consists of a state type and plain functions. Command handlers decide which events to record, and event
// handlers apply those events to the state:
//
//	var accounts = eventsource.New[Account]("accounts").
//		Command(Account.Withdraw).
//		Event(Account.Withdrawn)
//
//	func (a Account) Withdraw(d *eventsource.Decision, c Withdraw) error {
//		if c.Amount > a.Balance {
//			return InsufficientFunds{a.Balance}
//		}
//		return d.Record(Withdrawn{c.Amount})
//	}
//
//	func (a Account) Withdrawn(e Withdrawn) Account { a.Balance -= e.Amount; return a }
//
// [Add] adds entities to a topology. A [Client] sends commands from any process, and reads states and events. [Given]
// tests the handlers without a cluster.
//
// # How it works
//
// Kafka has no conditional append, so callers can't safely write events themselves. They write commands instead, and
// the task that owns the key's partition handles the commands one at a time. The task commits the events, the reply,
// any outgoing commands and the command's offset in one transaction. A task that has lost its partition can't commit,
// so each version of a key is written only once. If the caller can reach the task's query port, the reply bypasses
// the replies topic and is sent directly after the commit.
//
// An entity named "accounts" uses these topics:
//
//	accounts-commands   requests from callers and sagas
//	accounts-events     the events, kept forever
//	accounts-catalog    the app that may write events, and the known types
//	accounts-replies    replies to waiting callers, kept for an hour
//	accounts-outcomes   recent outcomes by command ID; see [Remember]
//	accounts-decided    outcomes of commands sent by streams, kept forever
//	accounts-pending    timeouts, calls and parked messages
//
// The events topic doubles as the changelog of a store that indexes the events by key and version. Each event is
// therefore written to the cluster only once, and the index can't disagree with the topic.
//
// A key's stored state is only a cache. It is used if it survives JSON and was computed by the same version of the
// entity. Otherwise the task recomputes the state on demand, so there is no separate rebuild step for a crash to
// interrupt. Each task also compares a sample of its states with a fresh fold of their events, to detect event handlers
// that are impure or were changed without a new [Version].
package eventsource
