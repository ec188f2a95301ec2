// Package eventsource runs event-sourced entities: commands with replies, the history of each key, rebuilds and sagas. It
// works on every Kafka cluster. docs/guides/event-sourcing.md introduces it.
//
// An entity has a type of state. Plain functions decide about its commands, and say how its events change the state:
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
// [Add] adds entities to a topology. A [Client] sends commands from any process, and reads states and events. [Given] tests
// the functions without a cluster.
//
// # How it works
//
// Kafka cannot append a record on the condition that a key has a certain version. So callers do not append events. They append
// commands, and the one task that owns the partition of a key decides about them one after the other. It writes the events,
// the reply, the commands of a saga and the offset of the command in one transaction. A task that has lost its partition
// cannot commit, so each version of a key is written once. If the caller can reach the task's query port, the reply
// skips its topic, and is sent straight to the caller once the transaction has committed.
//
// An entity named "accounts" has these topics:
//
//	accounts-commands   what callers and sagas ask for
//	accounts-events     the events, for ever
//	accounts-catalog    the app that may write the events, and the types that they can have
//	accounts-replies    the outcomes for callers who wait, for an hour
//	accounts-outcomes   the outcomes by the ids of the commands, see [Remember]
//	accounts-decided    the same for the commands of streams, for ever
//	accounts-pending    timeouts, calls and parked messages
//
// The topic of the events is also the changelog of a store that is ordered by key and version. That store is the index which
// Kafka lacks, and since it is restored from the events themselves, the two cannot disagree. The rejected alternative is a
// store with a changelog of its own. It would write each event twice, and leave open which copy is right.
//
// The state of a key is only a cache. It is used if the same version of the program has computed it and it fits the events.
// Otherwise the task computes it again when it needs it. So a rebuild has no steps that a crash could interrupt.
package eventsource
