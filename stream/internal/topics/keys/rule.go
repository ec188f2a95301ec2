package keys

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

const (
	// rememberedKeys is how many keys a rule remembers for each input while it has no hash.
	rememberedKeys = 256
	// rememberedExceptions is how many more it remembers for an input that allows exceptions to the hash.
	rememberedExceptions = 256
	// rememberedHeartbeats is how many keys of unmarked heartbeats it remembers for each input.
	rememberedHeartbeats = 256
)

// Verdict is what a [Rule] says about a record.
type Verdict uint8

// The verdicts.
const (
	// Placed records can be processed.
	Placed Verdict = iota
	// Misplaced records would not meet the other records with their key.
	Misplaced
	// Unknown records must wait until their key is in a [Note].
	Unknown
)

// Rule says in which partitions a group's keys belong. It is immutable.
type Rule struct {
	group  Group
	inputs []*InputRule
	// hash is nil until the rule has adopted one.
	hash *knownHash
	// places has the partitions of the remembered keys. Once there is a hash, only the keys that defy it remain.
	places map[uint64]int32
	// fitting has the remembered keys that fit the hash. They are kept apart, so that a record that fits needs no lookup.
	fitting map[uint64]bool
}

// InputRule is the part of a [Rule] that judges one input's records.
type InputRule struct {
	Input
	rule  *Rule
	start *Start
	// keys are the remembered keys that this input had first.
	keys     []Sighting
	evidence evidence
	// heartbeats are the keys that may be in any partition.
	heartbeats []uint64
	// disagrees is set if the input has proven a hash, while another input has filled the rule's memory without proving it. The two
	// then use different partitioners. A key that isn't remembered may be anywhere in the other input, so it counts as misplaced.
	disagrees bool
}

// NewRule computes a group's rule from an app's notes, which must be in the order of the plan topic.
func NewRule(group Group, notes []Note) *Rule {
	r := &Rule{group: group, places: map[uint64]int32{}, fitting: map[uint64]bool{}}
	for _, in := range group.Inputs {
		r.inputs = append(r.inputs, &InputRule{Input: in, rule: r})
	}
	if group.HasOwn {
		r.hash = hashNamed(Murmur2)
	}
	r.apply(notes)
	return r
}

func (r *Rule) apply(notes []Note) {
	for _, note := range notes {
		if in := r.For(note.Topic); in != nil && in.Input == note.Input {
			in.begin(note.Start)
			in.learn(note.Keys)
			for _, key := range note.Heartbeats {
				if in.TakesHeartbeats() && !in.IsHeartbeat(key) {
					in.heartbeats = append(in.heartbeats, key)
				}
			}
		}
	}
}

// Group returns the topics that the rule applies to.
func (r *Rule) Group() Group { return r.group }

// For returns the rule for a topic, or nil if the topic isn't one of the group's inputs.
func (r *Rule) For(topic string) *InputRule {
	for _, in := range r.inputs {
		if in.Topic == topic {
			return in
		}
	}
	return nil
}

// Hash returns the hash that the rule has adopted, or "".
func (r *Rule) Hash() Hash {
	if r.hash == nil {
		return ""
	}
	return r.hash.name
}

func (in *InputRule) begin(start *Start) {
	if start == nil {
		return
	}
	if in.start == nil { // a later one, as for another group, must not exempt more records
		in.start = start
	}
	if hash := hashNamed(start.Hash); hash != nil && in.rule.hash == nil {
		in.rule.adopt(hash)
	}
}

// learn weighs a note's keys together, so that a few strays among many keys are recognized as such.
func (in *InputRule) learn(keys []Sighting) {
	r := in.rule
	keys = in.News(keys)
	if len(keys) == 0 {
		return
	}
	if r.hash != nil {
		in.remember(keys)
		return
	}
	evidence := in.evidence.with(keys)
	switch hash := evidence.proves(in.Partitions); {
	case hash == nil:
		in.evidence = evidence
		in.remember(keys)
	case slices.ContainsFunc(r.inputs, (*InputRule).isFull):
		in.disagrees = true
	default:
		r.adopt(hash)
		in.remember(slices.DeleteFunc(keys, func(key Sighting) bool { return !key.fits(hash.position()) }))
	}
}

func (in *InputRule) remember(keys []Sighting) {
	r := in.rule
	in.keys = append(in.keys, keys...)
	for _, key := range keys {
		if r.hash != nil && key.fits(r.hash.position()) {
			r.fitting[key.Key] = true
		} else {
			r.places[key.Key] = key.Partition
		}
	}
}

// adopt ends the first phase. The remembered keys have state in their partitions, so they keep those.
func (r *Rule) adopt(hash *knownHash) {
	r.hash = hash
	for _, in := range r.inputs {
		for _, key := range in.keys {
			if key.fits(hash.position()) {
				delete(r.places, key.Key)
				r.fitting[key.Key] = true
			}
		}
	}
}

// AllowsExceptions reports whether a key may defy the adopted hash, as long as it stays in one partition. That is so if
// the key needs to meet neither another topic's records, nor state that a rescale has moved.
func (in *InputRule) AllowsExceptions() bool {
	return len(in.rule.inputs) == 1 && !in.rule.group.HasOwn && (in.start == nil || !in.start.IsRescaled)
}

// room returns how many more keys the rule takes from this input.
func (in *InputRule) room() int {
	switch {
	case in.rule.hash == nil && !in.disagrees:
		return rememberedKeys - len(in.keys)
	case in.rule.hash != nil && in.AllowsExceptions():
		return rememberedKeys + rememberedExceptions - len(in.keys)
	}
	return 0
}

func (in *InputRule) isFull() bool { return len(in.keys) >= rememberedKeys }

// Home returns the partition that the adopted hash chooses for a key. ok is false if there is no hash yet.
func (in *InputRule) Home(key []byte) (partition int32, ok bool) {
	if in.rule.hash == nil {
		return 0, false
	}
	return in.rule.hash.partitionOf(key, in.Partitions), true
}

// Knows reports whether the rule remembers a key's partition.
func (in *InputRule) Knows(key uint64) bool {
	_, hasPlace := in.rule.places[key]
	return hasPlace || in.rule.fitting[key]
}

// IsHeartbeat reports whether a note has named a key as that of heartbeats.
func (in *InputRule) IsHeartbeat(key uint64) bool { return slices.Contains(in.heartbeats, key) }

// TakesHeartbeats reports whether the rule would take another heartbeat key from a note.
func (in *InputRule) TakesHeartbeats() bool { return len(in.heartbeats) < rememberedHeartbeats }

// News returns those of the keys that the rule would take from a note.
func (in *InputRule) News(keys []Sighting) (news []Sighting) {
	for _, key := range keys {
		if len(news) >= in.room() {
			break
		}
		if !in.Knows(key.Key) && !slices.ContainsFunc(news, func(earlier Sighting) bool { return earlier.Key == key.Key }) {
			news = append(news, key)
		}
	}
	return news
}

// FirstChecked returns the offset before which a partition's records are exempt.
func (in *InputRule) FirstChecked(partition int32) int64 {
	if in.start == nil || int(partition) >= len(in.start.Exempt) {
		return 0
	}
	return in.start.Exempt[partition]
}

// Judge says whether a record belongs in its partition. It hashes the key once, or twice if remembered keys defy the
// adopted hash.
func (in *InputRule) Judge(partition int32, r *plan.Record) Verdict {
	if len(r.Key) == 0 { // a nil key goes to a random partition, and in librdkafka so does an empty key
		return Placed
	}
	verdict := in.judgeKey(partition, r.Key)
	if verdict != Placed && in.isExempt(partition, r) {
		return Placed
	}
	return verdict
}

func (in *InputRule) judgeKey(partition int32, key []byte) Verdict {
	r := in.rule
	if len(r.places) > 0 {
		if place, isKnown := r.places[IDOf(key)]; isKnown {
			return placedIf(place == partition)
		}
	}
	switch {
	case r.hash != nil && r.hash.partitionOf(key, in.Partitions) == partition:
		return Placed
	case r.hash != nil && (!in.AllowsExceptions() || r.fitting[IDOf(key)]), in.disagrees:
		return Misplaced
	case in.room() <= 0:
		return Placed
	}
	return Unknown
}

func placedIf(isPlaced bool) Verdict {
	if isPlaced {
		return Placed
	}
	return Misplaced
}

func (in *InputRule) isExempt(partition int32, r *plan.Record) bool {
	if r.Offset < in.FirstChecked(partition) || plan.IsHeartbeat(r.Headers) {
		return true
	}
	return len(in.heartbeats) > 0 && in.IsHeartbeat(IDOf(r.Key))
}

// defiesMurmur2 reports whether the rule has accepted a key in another partition than [Murmur2] chooses. The key may have
// occurred in any of the inputs.
func (r *Rule) defiesMurmur2() bool {
	if r.hash != nil && r.hash.name != Murmur2 {
		return true
	}
	return slices.ContainsFunc(r.inputs, func(in *InputRule) bool {
		passesUnseen := in.AllowsExceptions() && in.room() <= 0
		return passesUnseen || slices.ContainsFunc(in.keys, func(key Sighting) bool { return key.defiesMurmur2() && !in.IsHeartbeat(key.Key) })
	})
}

// UsesMurmur2 reports whether the input's earlier records, and those that the rule has let pass, are known to be where [Murmur2]
// puts them. A repartition would then leave their keys with the same tasks.
func (in *InputRule) UsesMurmur2() bool {
	return in.start != nil && !in.start.IsDoubtful && !in.rule.defiesMurmur2()
}

// ToRepartition returns the topics that need a repartition, so that a misplaced record in this input meets its key's other records.
func (in *InputRule) ToRepartition() (topics []string) {
	for _, other := range in.rule.inputs {
		if other == in || in.rule.defiesMurmur2() {
			topics = append(topics, other.Topic)
		}
	}
	return topics
}

// UsesMurmur2 reports whether [InputRule.UsesMurmur2] holds in every group in which an app has checked a topic. It returns false if
// there is none.
func UsesMurmur2(notes []Note, topic string, partitions int32) bool {
	isKnown := false
	for _, note := range notes {
		if note.Topic != topic || note.Partitions != partitions || note.Start == nil {
			continue
		}
		if !NewRule(note.Start.Group, notes).For(topic).UsesMurmur2() {
			return false
		}
		isKnown = true
	}
	return isKnown
}
