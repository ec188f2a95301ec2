package metrics

import (
	"context"
	"net/http"
	"regexp"
	"slices"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/topology/rollup"
)

// This file finds out how much of a repeated batch a server has already stored.
//
// Prometheus accepts a series' newest sample again, but rejects a whole request as out of order if it contains an older one. That
// answer doesn't tell whether the server has all of the batch, has its beginning, or dislikes just one series.
//
// So we probe with single samples. Suppose that the batch is a1 b1 c1 a2 b2 c2 a3 b3 c3. If c1 is out of order, the server has c2. We
// send samples in order, so it also has everything before c2. If c2 is then accepted, the server lacks c3, and probing a2 and b2
// finds the exact boundary. A probe is always its series' first sample or one that is stored, so it never overtakes a missing sample.
//
// But c1 could also be out of order because someone else writes that series. So other series have to confirm the conclusion, and
// each series' newest stored sample is sent again, to be accepted or reported.

// witnesses is how many series must agree before we conclude that the server has stored part of a batch.
const witnesses = 6

// These patterns match the errors that Prometheus, Thanos and Mimir return for a sample that isn't newer than its
// series' latest sample.
var (
	outOfOrder = regexp.MustCompile(`out.of.order`)
	duplicate  = regexp.MustCompile(`duplicate sample`)
)

// step holds the indexes of two consecutive samples in a series. If the server rejects the earlier sample as out of
// order, it has probably stored the later one.
type step struct {
	earlier, later int
	isFirst        bool
}

// stepsOf returns the steps of all series, ordered by their later samples.
func stepsOf(samples []outgoing) (steps []step) {
	next := map[rollup.Labels]step{}
	for i := range samples {
		labels := samples[i].Labels
		s, seen := next[labels]
		if !seen {
			next[labels] = step{earlier: i, isFirst: true}
		} else if samples[i].Time.After(samples[s.earlier].Time) {
			s.later = i
			steps = append(steps, s)
			next[labels] = step{earlier: i}
		}
	}
	return steps
}

// storedPrefix returns how many leading samples the server is known to have stored. The count is valid even on error.
// isOutOfOrder(i) must send samples[i], and report whether the server rejected it as out of order.
func storedPrefix(samples []outgoing, isOutOfOrder func(int) (bool, error)) (stored int, err error) {
	open := stepsOf(samples)
	for bisecting := false; ; {
		safe := slices.DeleteFunc(slices.Clone(open), func(s step) bool { return !s.isFirst && s.earlier >= stored })
		if len(safe) == 0 {
			return stored, nil
		}
		probe := safe[len(safe)-1] // usually the server has the whole batch
		if bisecting {
			probe = safe[len(safe)/2]
		}
		at := slices.Index(open, probe)
		hasLater, err := isOutOfOrder(probe.earlier)
		if err != nil {
			return stored, err
		}
		if !hasLater {
			open = open[:at]
			bisecting = true
			continue
		}
		unasked := slices.DeleteFunc(safe, func(s step) bool { return !s.isFirst || s.later >= probe.later })
		asked := min(witnesses, len(unasked))
		for i := range asked {
			if confirmed, err := isOutOfOrder(unasked[i*len(unasked)/asked].earlier); !confirmed {
				return stored, err
			}
		}
		stored = probe.later + 1
		open = open[at+1:]
	}
}

// resend sends a repeated batch until the server rejects a request. It returns the samples that still have to be sent.
func (d *delivery) resend(ctx context.Context, tenant string, samples []outgoing) ([]outgoing, error) {
	for len(samples) > 0 {
		n := d.fitIntoRequest(samples)
		rejection, err := d.deliver(ctx, tenant, samples[:n])
		if rejection != nil {
			return d.skipStored(ctx, tenant, samples)
		}
		if err != nil {
			return nil, err
		}
		samples = samples[n:]
	}
	return nil, nil
}

// skipStored removes the samples that the server has already stored, except for each series' newest one.
func (d *delivery) skipStored(ctx context.Context, tenant string, samples []outgoing) ([]outgoing, error) {
	stored, err := storedPrefix(samples, func(i int) (bool, error) {
		rejection, err := d.post(ctx, tenant, samples[i:i+1])
		return rejection != nil && outOfOrder.MatchString(rejection.text), err
	})
	newest := map[rollup.Labels]int64{}
	for _, s := range samples[:stored] {
		newest[s.Labels] = max(newest[s.Labels], s.Time.UnixMilli())
	}
	var skipped, rest []outgoing
	for _, s := range samples[:stored] {
		if s.Time.UnixMilli() < newest[s.Labels] {
			skipped = append(skipped, s)
		} else {
			rest = append(rest, s)
		}
	}
	if len(skipped) > 0 {
		d.accepted = append(d.accepted, skipped)
		zerolog.Ctx(ctx).Info().Int("samples", stored).Msg("the target had already stored samples whose response was lost")
	}
	return append(rest, samples[stored:]...), err
}

// offerRecomputed sends the results that were recomputed after a reset, and returns the remaining samples.
//
// A server that already has these results will reject them, whereas a new server will accept them. Bisecting a day's
// history to find the rejected samples would delay live results for hours, so a rejected request is dropped entirely.
func (d *delivery) offerRecomputed(ctx context.Context, samples []outgoing) ([]outgoing, error) {
	var recomputed []outgoing
	for i := range samples {
		if samples[i].Recomputed {
			recomputed = append(recomputed, samples[i])
		}
	}
	err := d.sendAll(ctx, recomputed, d.offer)
	return slices.DeleteFunc(samples, func(s outgoing) bool { return s.Recomputed }), err
}

// offer sends recomputed results, and only logs a rejection.
func (d *delivery) offer(ctx context.Context, tenant string, samples []outgoing) error {
	rejection, err := d.deliver(ctx, tenant, samples)
	switch {
	case rejection == nil:
		return err
	case rejection.status == http.StatusRequestEntityTooLarge && len(samples) > 1:
		if err := d.offer(ctx, tenant, samples[:len(samples)/2]); err != nil {
			return err
		}
		return d.offer(ctx, tenant, samples[len(samples)/2:])
	}
	zerolog.Ctx(ctx).Warn().Err(rejection).Int("results", len(samples)).
		Msg("the target rejects results that were recomputed after a reset or a restore, and keeps what it had")
	d.accepted = append(d.accepted, samples)
	return nil
}
