package placement

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
)

// A rebuild runs only part of its program, but its stores have to fit all of it. Suppose that a deploy adds a join. The rebuild
// fills the new table, and never reads the orders that will look it up. So a rebuild judges its input by the whole program's
// groups, and shares the app's notes.
//
// It publishes nothing before the cutover, so no task needs to wait for another's check. A stray fails the rebuild, and the
// previous version keeps running.

// Deploy describes the deploy to which a rebuild belongs.
type Deploy struct {
	// Program has the new program's topics.
	Program *topics.Set
	// Serving describes the previous version.
	Serving *manifest.Manifest
}

// program returns the topics of the whole program.
func (c *Config) program() *topics.Set {
	if c.Deploy != nil {
		return c.Deploy.Program
	}
	return c.Topics
}

// mayExempt reports whether the records that an app has read from a topic so far can be exempt from the check. They can't if a
// rebuild is about to derive the first state from them.
func (c *Config) mayExempt(topic string) bool {
	readsTopic := func(store manifest.Store) bool { return slices.Contains(store.Sources, topic) }
	return c.Deploy == nil || slices.ContainsFunc(c.Deploy.Serving.Stores, readsTopic)
}
