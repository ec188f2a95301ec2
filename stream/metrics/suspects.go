package metrics

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// suspects are the series of a partition that a server rejects again and again.
//
// Suppose that the clock of one sender is hours behind. Each of its records would spoil a batch, and cost a few requests until it is alone.
// The samples of all other senders would wait for that, and fall further and further behind. So the samples of a series that was rejected
// twice are sent in a request of their own. If that is rejected too, all of them are, and halving the batch needs no further requests.
// After a minute the suspicion ends, so that a series which is good again does not share the fate of the others.
type suspects struct {
	// rejections counts by outgoing.series, from the time since on.
	rejections map[uint64]uint8
	since      time.Time
	// refused has the samples behind the position that were rejected in this way.
	refused map[place]error
}

const suspicionLasts, maxSuspects = time.Minute, 1 << 20

// suspect notes samples that the server has rejected.
func (d *delivery) suspect(samples []outgoing) {
	s := &d.suspects
	if !d.hasSuspects || len(s.rejections) >= maxSuspects {
		return
	}
	if s.rejections == nil {
		s.rejections = map[uint64]uint8{}
		s.since = time.Now()
	}
	for _, sample := range samples {
		s.rejections[sample.series] = min(s.rejections[sample.series]+1, 2)
	}
}

// setAside takes the samples of suspects from the others. It counts those as rejected that already were.
func (d *delivery) setAside(samples []outgoing) (others, aside []outgoing) {
	s := &d.suspects
	if time.Since(s.since) > suspicionLasts {
		s.rejections = nil
	}
	if len(s.rejections)+len(s.refused) == 0 {
		return samples, nil
	}
	others = slices.DeleteFunc(samples, func(sample outgoing) bool {
		if reason := s.refused[sample.place]; reason != nil {
			d.rejected++
			d.reason = reason
		} else if s.rejections[sample.series] == 2 {
			aside = append(aside, sample)
		} else {
			return false
		}
		return true
	})
	return others, aside
}

// sendSuspects is send without a search.
func (d *delivery) sendSuspects(ctx context.Context, tenant string, samples []outgoing) error {
	err := d.post(ctx, tenant, samples)
	answer, answered := errors.AsType[*answerError](err)
	switch {
	case err == nil:
		d.accepted = append(d.accepted, samples)
		return nil
	case !answered || !answer.blamesSamples():
		return err
	case answer.status == http.StatusRequestEntityTooLarge:
		return d.send(ctx, tenant, samples)
	}
	d.rejected += len(samples)
	d.reason = fmt.Errorf("%.300s: %w", samples[0].Labels.String(), err)
	if d.suspects.refused == nil {
		d.suspects.refused = map[place]error{}
	}
	for _, s := range samples {
		d.suspects.refused[s.place] = d.reason
	}
	return nil
}
