package backup

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/health"
)

// # How deleted records leave the bucket
//
// Twice per retention, the coordinator purges the backup. When a purge is complete, the newest manifest uses no object
// with a record that had been deleted when the purge began. For that, it has these extents rewritten:
//
//   - Those that compaction has changed. The leaders find them by comparing each chain with its log.
//   - Those that begin below the log's start.
//   - Those in a pack that holds anything besides their chain. The rest may belong to a deleted topic or a truncated chain,
//     or be replaced by this very purge. The copies get objects of their own, so this happens to a record only once.
//
// With a retention of 24 hours, a record that is deleted just after a purge began waits 12 hours for the next one, which
// may take 6 hours. The last point that has the record expires 24 hours later. That leaves 6 hours for the next complete
// manifest and for the sweep, which are both due every hour.
//
// Vaults are left out. Their chains have a much shorter deadline, and a purge of their own (vault.go).
//
// None of this is stored. A new controller begins with a purge, which uploads only what has changed.

// purge is a purge in progress. A nil purge wants nothing rewritten.
type purge struct {
	began time.Time
	// manifest is the highest [object.Manifest] of any upload that may have read its log before the purge began.
	manifest int64
	// uncompared holds the chains that have yet to be compared with their logs.
	uncompared map[partitionID]chain
}

func (p *purge) awaits(id partitionID) bool {
	return p != nil && len(p.uncompared[id].Extents) > 0
}

func (p *purge) noteCompared(id partitionID) {
	if p != nil {
		delete(p.uncompared, id)
	}
}

// staleIn returns a function that recognizes the extents of a chain that must be replaced, whatever the log has.
func (p *purge) staleIn(c chain) func(extent) bool {
	if p == nil {
		return func(extent) bool { return false }
	}
	used := map[object]int64{}
	for _, e := range c.Extents {
		used[e.Object] += e.Size
	}
	return func(e extent) bool {
		return e.Object.Manifest <= p.manifest && (e.From < c.Start || used[e.Object] < e.Object.Size)
	}
}

func (p *purge) isComplete(s *state) bool {
	for id, c := range s.chains {
		needsPurge := !c.isVault() && len(c.Extents) > 0
		if needsPurge && (p.awaits(id) || slices.ContainsFunc(c.Extents, p.staleIn(c))) {
			return false
		}
	}
	return true
}

// advancePurge ends a purge that is complete, and begins one that is due. Call it before applying the cut's uploads.
func (c *coordinator) advancePurge(cut time.Time) {
	n := c.session
	if n.purge != nil && n.purge.isComplete(n.state) {
		c.deadline.purgedUpTo = n.purge.began
		n.purge = nil
	}
	if n.purge == nil && cut.Sub(c.deadline.purgedUpTo).Abs() >= c.cfg.purgeInterval() {
		n.purge = &purge{began: cut, manifest: n.state.Number, uncompared: maps.Clone(n.state.chains)}
		for _, order := range n.orders {
			n.purge.manifest = max(n.purge.manifest, order.Manifest)
		}
	}
}

func (c *Config) purgeInterval() time.Duration { return c.Retention / 2 }

// deadline tracks whether purges and sweeps are on schedule. It lasts for as long as the node is the active controller.
type deadline struct {
	epoch int32
	// purgedUpTo and sweptAt are the times at which the last complete purge and sweep began.
	purgedUpTo, sweptAt time.Time
}

// firstDeadline returns the deadline of a new controller. A purge is due at once. If the previous controller had been
// working on one, that time counts too.
func (c *Config) firstDeadline(epoch int32, status *health.Backup) deadline {
	now := c.Now()
	d := deadline{epoch: epoch, purgedUpTo: now.Add(-c.purgeInterval()), sweptAt: now}
	if inherited := status.PurgedUpTo; !inherited.IsZero() && inherited.Before(d.purgedUpTo) {
		d.purgedUpTo = inherited
	}
	return d
}

// due returns the time by which the next purge or sweep must be complete, or deleted records may miss their deadline. If
// s has points that should have expired long before the cut, that time has already come.
func (d deadline) due(cfg *Config, s *state, cut time.Time) time.Time {
	if s.oldestNeeded(cut, cfg.Retention+cfg.Retention/8) > s.Oldest {
		return cut
	}
	purgeDue := d.purgedUpTo.Add(cfg.purgeInterval() + cfg.Retention/4)
	sweepDue := d.sweptAt.Add(cfg.Retention / 8)
	return slices.MinFunc([]time.Time{purgeDue, sweepDue}, time.Time.Compare).Add(cfg.maxAge())
}
