package streamtest

import "github.com/leatlog/leat/topology"

// SinkOutput returns an Output for the records that the named sink would write. The driver never calls the sink's
// target, so the test needs no database.
func (d *Driver) SinkOutput[K, V any](name string) *Output[K, V] {
	d.t.Helper()
	for _, sub := range d.plan.SubTopologies {
		for _, s := range sub.Sinks {
			if s.Target == nil || s.Operator != name {
				continue
			}
			topic, ok := s.Target.Serdes.(topology.Topic[K, V])
			if !ok {
				d.t.Fatalf("streamtest: sink %q writes a %T, not a %T", name, s.Target.Serdes, topic)
			}
			topic.Name = s.FullName(appID)
			return d.Output(topic)
		}
	}
	d.t.Fatalf("streamtest: the topology has no ToSink with the name %q", name)
	return nil
}
