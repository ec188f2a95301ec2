package transition

import "time"

// crashes counts the serving processes that have vanished without a stop, and may be about to restart.
//
// Suppose that a node fails with both old pods on it, and a canary is left. The census names the canary as the successor,
// because nobody else could serve the app. But the old pods will probably be back in seconds, and a deploy can't always be
// undone. So the canary first waits for them. A version that had as many processes as its predecessor doesn't wait.
type crashes struct {
	last    Census
	missing int
	// latest is when missing has last grown.
	latest time.Time
}

// observe takes the current census. A process that has been missing for longer than grace is no longer expected back.
func (c *crashes) observe(census Census, now time.Time, grace time.Duration) {
	before := c.last
	c.last = census
	if now.Sub(c.latest) > grace {
		c.missing = 0
	}
	// A stopping process only requests a census if it knows of a prepared candidate.
	announcesStops := before.Prepared > 0
	switch {
	case !announcesStops || census.Program != before.Program:
		c.missing = 0
	case census.Serving < before.Staying:
		c.missing += before.Staying - census.Serving
		c.latest = now
	case census.Staying > before.Staying:
		c.missing = max(0, c.missing-(census.Staying-before.Staying))
	}
}

// delayDeploy reports whether the successor would be in the minority if the missing processes came back. It must not keep
// a stopping process waiting, though.
func (c *crashes) delayDeploy() bool {
	isAnyStopping := c.last.Serving > c.last.Staying
	return !isAnyStopping && c.last.Prepared < c.last.Staying+c.missing
}
