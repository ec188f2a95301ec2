package brokertest

import "github.com/leatlog/leat/broker"

// Config returns the configuration of the next start.
func (b *Broker) Config() *broker.Config { return &b.config }

// TryStart starts a broker that is not running.
func (b *Broker) TryStart() error { return b.start() }

// Reserve reserves a port as FreeAddress does, and reports whether it succeeded.
var Reserve = reserve
