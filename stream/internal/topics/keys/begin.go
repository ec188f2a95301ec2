package keys

import (
	"maps"
	"slices"
)

// Past describes an input that an app has read without checking its keys at the present partition count, as before an
// upgrade or a rescale.
type Past struct {
	// Ends are the partitions' end offsets. The records before them never stop the app.
	Ends []int64
	// IsRescaled is set if a rescale has distributed the app's state, which it does by [Murmur2].
	IsRescaled bool
	// Recent has the last records before Ends, unless IsRescaled is set.
	Recent []PastRecord
}

// PastRecord is a record with a key.
type PastRecord struct {
	Sighting
	Timestamp int64
}

// Unbegun returns the inputs that have no [Start] for this group yet.
func (g Group) Unbegun(notes []Note) []Input {
	return slices.DeleteFunc(slices.Clone(g.Inputs), func(in Input) bool {
		return slices.ContainsFunc(notes, func(n Note) bool { return n.Input == in && n.Start != nil && n.Start.Group.Equal(g) })
	})
}

// Begin returns the notes with which a group begins to check some of its inputs. pasts has an entry for each topic that the app
// has read before.
//
// The app's state is where the past records have put it, so new records must agree with them. But the past may contain strays, and a
// correct record must not be refused because of those. So if the past contradicts itself, the notes leave the doubtful keys out.
func Begin(group Group, inputs []Input, pasts map[string]Past) (notes []Note) {
	sample := newPastSample(pasts)
	hash := sample.hash(inputs)
	for _, in := range inputs {
		note := Note{Input: in, Start: &Start{Group: group}}
		if past, hasPast := pasts[in.Topic]; hasPast {
			note.Start.Exempt = past.Ends
			note.Start.Hash = hash
			note.Start.IsRescaled = past.IsRescaled
			note.Heartbeats = heartbeatsIn(past, in.Partitions)
			note.Start.IsDoubtful = hash != Murmur2 || sample.defiesMurmur2(in.Topic, note.Heartbeats)
			if hash == "" {
				note.Keys = sample.trusted(in.Topic)
			}
		}
		notes = append(notes, note)
	}
	return notes
}

// pastSample combines the pasts of a group's inputs.
type pastSample struct {
	pasts map[string]Past
	// keys has a sighting of each key, and isSplit marks the keys that were also found in another partition.
	keys    map[uint64]Sighting
	isSplit map[uint64]bool
}

func newPastSample(pasts map[string]Past) pastSample {
	s := pastSample{pasts: pasts, keys: map[uint64]Sighting{}, isSplit: map[uint64]bool{}}
	for _, past := range pasts {
		for _, r := range past.Recent {
			if first, isKnown := s.keys[r.Key]; isKnown && first.Partition != r.Partition {
				s.isSplit[r.Key] = true
			}
			s.keys[r.Key] = r.Sighting
		}
	}
	return s
}

// distinct returns a topic's sightings without repetitions.
func (s pastSample) distinct(topic string) (keys []Sighting) {
	seen := map[Sighting]bool{}
	for _, r := range s.pasts[topic].Recent {
		if !seen[r.Sighting] {
			seen[r.Sighting] = true
			keys = append(keys, r.Sighting)
		}
	}
	return keys
}

// hash returns the hash that an input has proven, or "". If the inputs disagree, Murmur2 wins, because a producer
// that gets corrected will switch to it.
func (s pastSample) hash(inputs []Input) (proven Hash) {
	for _, in := range inputs {
		hash := evidence{}.with(s.distinct(in.Topic)).proves(in.Partitions)
		if s.pasts[in.Topic].IsRescaled {
			hash = hashNamed(Murmur2)
		}
		if hash != nil && proven != Murmur2 {
			proven = hash.name
		}
	}
	return proven
}

func (s pastSample) defiesMurmur2(topic string, heartbeats []uint64) bool {
	return slices.ContainsFunc(s.pasts[topic].Recent, func(r PastRecord) bool { return r.defiesMurmur2() && !slices.Contains(heartbeats, r.Key) })
}

// trusted returns a topic's keys, except for those that are split, or that defy a hash which most keys fit.
func (s pastSample) trusted(topic string) []Sighting {
	likely, hasLikely := s.likelyHash()
	keys := slices.DeleteFunc(s.distinct(topic), func(key Sighting) bool { return s.isSplit[key.Key] || (hasLikely && !key.fits(likely)) })
	return keys[:min(len(keys), rememberedKeys)]
}

// likelyHash returns the position of the first hash that at least three quarters of the keys fit.
func (s pastSample) likelyHash() (position int, ok bool) {
	for i := range hashes {
		var fitting, all int
		for _, key := range s.keys {
			if s.isSplit[key.Key] {
				continue
			}
			all++
			if key.fits(i) {
				fitting++
			}
		}
		if 4*fitting >= 3*all {
			return i, true
		}
	}
	return 0, false
}

// heartbeatsIn returns the keys of the records that all partitions have with the same timestamp. Before 0.4, Leat's writer
// didn't mark its heartbeats, and such a writer may keep running after the app's upgrade.
func heartbeatsIn(past Past, partitions int32) []uint64 {
	type copied struct {
		key       uint64
		timestamp int64
	}
	found := map[copied]map[int32]bool{}
	heartbeats := map[uint64]bool{}
	for _, r := range past.Recent {
		c := copied{r.Key, r.Timestamp}
		if found[c] == nil {
			found[c] = map[int32]bool{}
		}
		found[c][r.Partition] = true
		if len(found[c]) == int(partitions) {
			heartbeats[r.Key] = true
		}
	}
	return slices.Sorted(maps.Keys(heartbeats))
}
