package backup

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
)

// An object is lost if it is missing or damaged. The cluster still has everything that the newest manifest needs, so it
// can repair that: a rewrite replaces the lost extents, and a complete manifest replaces a lost one. Sweeps notice missing
// objects and damaged manifests, and the verifier notices damaged extents.

const (
	// verifiedPerSecond limits the verifier's downloads, in bytes. That is 362 GB a day.
	verifiedPerSecond = 4 << 20
	// verifiedPerRound limits its requests.
	verifiedPerRound = 256
	// lossShownFor is how long a loss stays in the status, unless the points that it affects expire sooner.
	lossShownFor = time.Hour
)

// errRepairing means that the newest point needs a lost object.
var errRepairing = errors.New("objects are missing or damaged, and the brokers are uploading their records again")

// verifier downloads the newest manifest's extents once per retention, a few in each round.
type verifier struct {
	began   time.Time
	waiting []extent
	reading *job[[]string] // its result names the lost objects
}

// verify takes note of the extents that have been read, and starts to read the next ones.
func (c *coordinator) verify() {
	n := c.session
	if gap := n.state.gap; gap != nil {
		c.noteLost([]string{gap.Name})
	}
	v := &n.verifier
	if v.reading != nil {
		lost, done, _ := v.reading.outcome() // rounds report the same errors of the bucket
		if !done {
			return
		}
		v.reading = nil
		c.noteLost(lost)
	}
	if now := c.cfg.Now(); len(v.waiting) == 0 && now.Sub(v.began).Abs() >= c.cfg.Retention {
		v.began = now
		for _, id := range sortedIDs(n.state.chains) {
			v.waiting = append(v.waiting, n.state.chains[id].Extents...)
		}
		// If controllers change before a pass ends, the next pass must not read the same extents first.
		order := func(e extent) uint64 { return e.Object.Random ^ n.state.Receipt }
		slices.SortStableFunc(v.waiting, func(a, b extent) int { return cmp.Compare(order(a), order(b)) })
	}
	count := 0
	for left := c.cfg.Interval.Seconds() * verifiedPerSecond; left > 0 && count < min(len(v.waiting), verifiedPerRound); count++ {
		left -= float64(v.waiting[count].Size)
	}
	if count > 0 {
		extents := v.waiting[:count]
		v.waiting = v.waiting[count:]
		v.reading = startJob(c.cfg, func(s Store) ([]string, error) { return s.findLost(extents) })
	}
}

// findLost reads extents, and returns the names of the lost objects. After an error, it returns those found so far.
func (s Store) findLost(extents []extent) (lost []string, err error) {
	ignore := func(int, []byte) error { return nil }
	err = s.scanChains([]chain{{Extents: extents}}, ignore, func(_ int, _ extent, damage *ObjectError) error {
		lost = append(lost, damage.Name)
		return nil
	})
	return lost, err
}

func (c *coordinator) noteIfLost(err error) {
	if damage, ok := asDamage(err); ok {
		c.noteLost([]string{damage.Name})
	}
}

// noteLost reports lost objects, and arranges their repair. It ignores those that are no longer needed, because a sweep
// may have deleted them.
func (c *coordinator) noteLost(names []string) {
	if len(names) == 0 {
		return
	}
	n := c.session
	needed := n.state.objects()
	var found []string
	for _, name := range names {
		number, _ := numberIn(name)
		if strings.HasPrefix(name, manifestFolder) {
			needed[name] = number >= n.state.Oldest
			n.needsBase = n.needsBase || number >= n.state.Base
		}
		if _, known := n.lost[name]; needed[name] && !known {
			n.lost[name] = c.cfg.Now()
			found = append(found, name)
		}
	}
	if len(found) == 0 {
		return
	}
	clear(n.orders) // the repair must not wait for a long rewrite
	c.cfg.Logger.Error().Int("objects", len(found)).Str("first", found[0]).Str("backup", c.cfg.URL).
		Msg("objects in the backup are missing or damaged. Uploading their content again, but earlier times may not be restorable. " +
			"Check the storage, and remove any lifecycle rule from the bucket")
}

// forgetRepaired forgets the losses that have been repaired, and shown for long enough.
func (c *coordinator) forgetRepaired() {
	n := c.session
	needed := n.state.objects()
	maps.DeleteFunc(n.lost, func(name string, found time.Time) bool {
		return !needed[name] && c.cfg.Now().Sub(found).Abs() > min(lossShownFor, c.cfg.Retention)
	})
}

func (n *session) isLost(e extent) bool {
	if len(n.lost) == 0 {
		return false
	}
	_, lost := n.lost[e.Object.name()]
	return lost
}

// checkIntact returns an error if a point with these chains would need a lost object.
func (n *session) checkIntact(chains map[partitionID]chain) error {
	for id, c := range chains {
		if id.Retired == 0 && slices.ContainsFunc(c.Extents, n.isLost) {
			return errRepairing
		}
	}
	return nil
}
