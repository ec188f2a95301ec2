package memcluster

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/cut"
)

// ChooseTargets returns the offsets up to which the serving program must read before the cutover, see [cut.Chooser.Choose].
// running is the deploy's rebuild, or nil if that hasn't started.
func (d *Deploy) ChooseTargets(running *Rebuild) (plan.Offsets, error) {
	chooser := cut.NewChooser(d.Running, d.Rebuild, d.next.plan)
	if chooser == nil {
		return nil, nil
	}
	in := cut.Input{Served: d.serving.Offsets(), Ends: plan.Offsets{}, Read: d.serving.scan}
	if running != nil {
		in.Rebuilt = running.own.Offsets()
	}
	for _, topic := range chooser.Topics() {
		for _, records := range d.serving.Log[topic] {
			in.Ends[topic] = append(in.Ends[topic], int64(len(records)))
		}
	}
	return chooser.Choose(in)
}

func (c *Cluster) scan(scans []cut.Scan) error {
	for _, s := range scans {
		for _, r := range c.Log[s.Topic][s.Partition][s.From:s.Until] {
			more, err := s.Visit(&r)
			if err != nil {
				return err
			}
			if !more {
				break
			}
		}
	}
	return nil
}
