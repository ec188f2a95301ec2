package progress

import "github.com/leatlog/leat/internal/plan"

// Joined returns how far the app has read the input topics that meet another topic by key. A task checks the keys of the records
// that it reads, so other processes need not check the records before these offsets.
func (s *Snapshot) Joined(p *plan.Physical) plan.Offsets {
	read := plan.Offsets{}
	for i := range p.SubTopologies {
		sub := &p.SubTopologies[i]
		for _, group := range sub.Copartitioned {
			for _, index := range group {
				source := &sub.Sources[index]
				if source.Internal || source.Redrive {
					continue
				}
				for n, partition := range s.Topics[source.Name] {
					read.Set(source.Name, int32(n), max(partition.Committed, partition.Checkpoint.Input.ReadUntil()))
				}
			}
		}
	}
	return read
}
