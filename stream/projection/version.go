package projection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/budget"
	"github.com/leatlog/leat/topology"
)

// Version is a version of a projection. Create it with [Table] or [Sink].
type Version[K, V any] struct {
	definition
	// build returns nil for a sink.
	build func(*topology.Topology) topology.Queryable[K, V]
}

// definition is the part of a Version that does not depend on its types.
type definition struct {
	number    int
	takeOver  func(context.Context) error
	configure func(*stream.Config)
}

// Table returns a version whose result can be queried. build adds its operators to an empty topology, and returns a table or the
// store of a processor, whose keys are not windows. Numbers begin at 1. Raise the number when a change needs all events again.
func Table[K, V any, Q topology.Queryable[K, V]](number int, build func(*topology.Topology) Q) Version[K, V] {
	return Version[K, V]{definition{number: number}, func(t *topology.Topology) topology.Queryable[K, V] { return build(t) }}
}

// Sink returns a version that has no table to query, because it writes its results to a database. Each version needs its own table
// there. See [Version.OnTakeover] and [Projection.Await].
func Sink(number int, build func(*topology.Topology)) Version[struct{}, struct{}] {
	return Version[struct{}, struct{}]{definition{number: number}, func(t *topology.Topology) topology.Queryable[struct{}, struct{}] {
		build(t)
		return nil
	}}
}

// OnTakeover returns the version with a function that is called when it has caught up, for example to point a view of a database at
// its table. The version takes over only after f has returned nil. After an error, f is called again. Several processes can call it,
// also at the same time, so a second call must do no harm.
func (v Version[K, V]) OnTakeover(f func(context.Context) error) Version[K, V] {
	v.takeOver = f
	return v
}

// Configure returns the version with a function that changes the configuration of its app, after [Projection.Run] has derived it.
// Use it for fixed ports or another memory budget. It cannot change AppID.
func (v Version[K, V]) Configure(f func(*stream.Config)) Version[K, V] {
	v.configure = f
	return v
}

// appID returns the id of the app of a version.
func appID(name string, number int) string { return fmt.Sprintf("%s-v%d", name, number) }

// config derives the configuration of the app of a version, see Projection.Run.
func (d *definition) config(name string, c stream.Config) (stream.Config, error) {
	id := appID(name, d.number)
	share := int64(2)
	if c.AppID != "" {
		share = 8
	}
	c.MemoryBytes = max(cmp.Or(c.MemoryBytes, budget.Default())/share, budget.Smallest)
	if c.StateDir != "" {
		c.StateDir = filepath.Join(c.StateDir, "projections", id)
	}
	if c.Query.Advertise != "" { // it names one port
		c.Query.Listen = ""
		c.Query.Advertise = ""
	}
	c.Query.Listen = withFreePort(c.Query.Listen)
	c.LivenessListen = withFreePort(c.LivenessListen)
	c.Guests = nil
	c.OnState = nil
	c.OnRestore = nil
	c.Drain = false
	shared := c.Stores != nil
	c.AppID = id
	c.Stores = nil
	if d.configure != nil {
		d.configure(&c)
	}
	c.AppID = id
	if shared && c.Stores == nil && c.StateDir == "" {
		return c, errors.New("apps cannot share Config.Stores: set Stores or StateDir with Version.Configure")
	}
	return c, nil
}

// withFreePort replaces the port of an address by 0. It does not change "" and "off".
func withFreePort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return net.JoinHostPort(host, "0")
	}
	return address
}

// inputsOf returns the topics that a plan reads and does not own.
func inputsOf(p *topology.Plan) (topics []string) {
	for _, sub := range plan.Open(p).SubTopologies {
		for _, source := range sub.Sources {
			if !source.Internal {
				topics = append(topics, source.Name)
			}
		}
	}
	return topics
}
