package memcluster

import (
	"slices"
	"time"

	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// upstream is what one process knows about the apps that write its inputs.
type upstream struct {
	*progress.Upstream
	// apps was found among programs, which has the manifests of [Cluster.Others].
	apps     []progress.UpstreamApp
	programs []*manifest.Manifest
}

// awaitUpstream looks at the upstream apps, and returns a copy of the app's own snapshot that expects their outstanding records.
func (c *Cluster) awaitUpstream(own *progress.Snapshot, now time.Time) *progress.Snapshot {
	if c.Others == nil {
		return own
	}
	others := c.Others()
	c.findUpstream(others, now)
	for _, app := range c.upstream.apps {
		other := others[slices.IndexFunc(others, func(o *Cluster) bool { return o.app == app.ID })]
		c.upstream.Observe(app.ID, other.snapshotOf(app.Topics, now), other.Life, now.UnixMilli())
	}
	return c.upstream.Hold(own)
}

// findUpstream updates c.upstream if another app has been deployed.
func (c *Cluster) findUpstream(others []*Cluster, now time.Time) {
	var programs []*manifest.Manifest
	for _, other := range others {
		programs = append(programs, other.Manifest)
	}
	if slices.Equal(programs, c.upstream.programs) {
		return
	}
	var routes []progress.Routes
	for _, program := range programs {
		routes = append(routes, progress.RoutesOf(&program.Description))
	}
	inputs := progress.AwaitedInputs(c.plan, c.app)
	if c.upstream.Upstream == nil {
		c.upstream.Upstream = progress.NewUpstream(inputs, progress.UpstreamPatience)
	}
	c.upstream.programs = programs
	c.upstream.apps = progress.FindUpstream(progress.RoutesOf(&c.Manifest.Description), inputs, routes)
	c.upstream.Follow(c.upstream.apps, now.UnixMilli())
}
