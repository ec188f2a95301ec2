package keys

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// rememberedKeys is how many keys a rule remembers for each input.
const rememberedKeys = 256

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
}

// InputRule is the part of a [Rule] that judges one input's records.
type InputRule struct {
	Input
	rule  *Rule
	start *Start
	// keys are the remembered keys that this input had first.
	keys     []Sighting
	evidence evidence
	// disagrees is set if the input has proven a hash, while another input has too many keys that defy it.
	disagrees bool
}

// NewRule computes a group's rule from an app's notes, which must be in the order of the plan topic.
func NewRule(group Group, notes []Note) *Rule {
	r := &Rule{group: group, places: map[uint64]int32{}}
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
	evidence := in.evidence.with(keys)
	switch hash := evidence.proves(in.Partitions); {
	case hash == nil:
		in.evidence = evidence
		in.keys = append(in.keys, keys...)
		for _, key := range keys {
			r.places[key.Key] = key.Partition
		}
	case slices.ContainsFunc(r.inputs, (*InputRule).isFull):
		in.disagrees = true
	default:
		r.adopt(hash)
	}
}

// adopt ends the first phase. The remembered keys have state in their partitions, so they keep those.
func (r *Rule) adopt(hash *knownHash) {
	r.hash = hash
	for _, in := range r.inputs {
		for _, key := range in.keys {
			if key.fits(hash.position()) {
				delete(r.places, key.Key)
			}
		}
	}
}

func (in *InputRule) isFull() bool { return len(in.keys) >= rememberedKeys }

// News returns those of the keys that the rule would take from a note.
func (in *InputRule) News(keys []Sighting) (news []Sighting) {
	if in.rule.hash != nil || in.disagrees {
		return nil
	}
	for _, key := range keys {
		if len(in.keys)+len(news) >= rememberedKeys {
			break
		}
		_, isKnown := in.rule.places[key.Key]
		if !isKnown && !slices.ContainsFunc(news, func(earlier Sighting) bool { return earlier.Key == key.Key }) {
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
		if place, isKnown := r.places[idOf(key)]; isKnown {
			return placedIf(place == partition)
		}
	}
	switch {
	case r.hash != nil:
		return placedIf(r.hash.partitionOf(key, in.Partitions) == partition)
	case in.disagrees:
		return Misplaced
	case in.isFull():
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
	return in.start != nil && slices.Contains(in.start.Heartbeats, idOf(r.Key))
}

// defiesMurmur2 reports whether the rule has accepted a key in another partition than [Murmur2] chooses. The key may have
// occurred in any of the inputs.
func (r *Rule) defiesMurmur2() bool {
	if r.hash != nil && r.hash.name != Murmur2 {
		return true
	}
	return slices.ContainsFunc(r.inputs, func(in *InputRule) bool { return slices.ContainsFunc(in.keys, Sighting.defiesMurmur2) })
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
