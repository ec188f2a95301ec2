package metrics

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// suspects tracks the series in a partition that the server keeps rejecting.
//
// Suppose that one sender's clock is hours behind. Each of its records would fail a batch, and take several requests
// to isolate, so all other senders would fall further and further behind. Once a series has been rejected twice, its
// samples are therefore sent in a separate request with the other suspects. If that request fails too, all of its
// samples count as rejected, without further requests. The list is cleared after a minute, so that a series can
// recover.
type suspects struct {
	// rejections counts the rejections per outgoing.series. since is when counting began.
	rejections map[uint64]uint8
	since      time.Time
	// refused holds the error for each rejected suspect sample, until the partition's position moves past the sample.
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

// setAside separates the samples of suspect series from the others. Samples that were already refused are dropped and
// counted as rejected.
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

// sendSuspects posts the samples of suspect series. If the server rejects the request, all of them count as rejected,
// without bisecting.
func (d *delivery) sendSuspects(ctx context.Context, tenant string, samples []outgoing) error {
	rejection, err := d.deliver(ctx, tenant, samples)
	switch {
	case rejection == nil:
		return err
	case rejection.status == http.StatusRequestEntityTooLarge:
		return d.send(ctx, tenant, samples)
	}
	d.rejected += len(samples)
	d.reason = fmt.Errorf("%.300s: %w", samples[0].Labels.String(), rejection)
	if d.suspects.refused == nil {
		d.suspects.refused = map[place]error{}
	}
	for _, s := range samples {
		d.suspects.refused[s.place] = d.reason
	}
	return nil
}
