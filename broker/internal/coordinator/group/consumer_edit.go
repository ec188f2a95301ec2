package group

import (
	"encoding/binary"
	"hash/fnv"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// edit is a pending change to a consumer-protocol group. It collects the records that an event produces, and tracks
// the state that the group will have once they are replayed.
type edit struct {
	s       *Shard
	group   *group
	now     time.Time
	image   *metadata.Image
	records []coordinator.Record

	consumerState      // its owners are those from before the edit
	owned         bool // members, targets and regexes are private copies, which the edit may modify

	// newcomer is the ID of a member whose regex subscription has not yet been filtered by its permissions.
	newcomer    string
	describable Describable // the newcomer's permissions
}

// edit begins an edit. The group may still be a classic one.
func (s *Shard) edit(g *group, now time.Time) *edit {
	c := g.consumer
	if c == nil {
		c = newConsumerGroup()
	}
	return &edit{s: s, group: g, now: now, image: s.cfg.Image(), consumerState: c.consumerState}
}

// own copies the group's maps before the edit first modifies them, so that the group itself stays unchanged.
func (e *edit) own() {
	if !e.owned {
		e.members = maps.Clone(e.members)
		e.targets = maps.Clone(e.targets)
		e.regexes = maps.Clone(e.regexes)
		e.owned = true
	}
}

func (e *edit) add(r ...coordinator.Record) { e.records = append(e.records, r...) }

// setMetadata changes a member, except for its epochs and its assignment. It reports whether the
// subscribed topics changed.
func (e *edit) setMetadata(m *consumerMember) (resubscribed bool) {
	old := e.members[m.id]
	if old != nil && old.sameMetadata(m) {
		return false
	}
	e.own()
	e.members[m.id] = m
	e.add(memberRecord(e.group.id, m))
	if old == nil {
		return true
	}
	return e.dropRegex(old.regex) || old.regex != m.regex || !slices.Equal(old.topics, m.topics)
}

// setAssignment changes the epochs, the state and the assignment of a member.
func (e *edit) setAssignment(m *consumerMember) {
	e.own()
	e.members[m.id] = m
	e.add(assignmentRecord(e.group.id, m))
}

func (e *edit) remove(id string) {
	e.own()
	old := e.members[id]
	delete(e.members, id)
	delete(e.targets, id)
	e.add(leaveRecords(e.group.id, id)...)
	e.dropRegex(old.regex)
}

// replace swaps a static member for its successor, which has a new member ID, and returns the successor.
func (e *edit) replace(old *consumerMember, id string) *consumerMember {
	m := new(*old)
	m.id = id
	m.epoch = 0
	m.previousEpoch = 0
	e.own()
	e.add(leaveRecords(e.group.id, old.id)...)
	target, ok := e.targets[old.id]
	delete(e.members, old.id)
	delete(e.targets, old.id)
	e.members[m.id] = m
	e.add(memberRecord(e.group.id, m))
	if ok {
		e.targets[m.id] = target
		e.add(targetOfRecord(e.group.id, m.id, target))
	}
	e.add(assignmentRecord(e.group.id, m))
	return m
}

// dropRegex removes a regular expression that no member uses.
func (e *edit) dropRegex(regex string) (dropped bool) {
	if _, ok := e.regexes[regex]; !ok || regex == "" {
		return false
	}
	for _, m := range e.members {
		if m.regex == regex {
			return false
		}
	}
	delete(e.regexes, regex)
	e.add(tombstone(regexKind, e.group.id, regex))
	return true
}

// refresh re-evaluates the subscriptions against the latest metadata. It increments the group epoch if the subscribed
// topics have changed or bump is set.
func (e *edit) refresh(bump bool) {
	version := e.image.Offset()
	if c := e.group.consumer; !bump && c != nil && c.checked == version && e.newcomer == "" {
		return
	}
	e.resolve(version)
	hash := e.hashTopics()
	if bump || hash != e.metadataHash {
		e.epoch++
		e.metadataHash = hash
		e.add(epochRecord(e.group.id, e.epoch, hash))
	}
	if c := e.group.consumer; c != nil {
		c.checked = version
	}
}

// resolve updates the topics matched by each regex subscription that hasn't been evaluated against this metadata
// version. A regex must match the whole topic name.
func (e *edit) resolve(version int64) {
	wanted := map[string]bool{}
	for _, m := range e.members {
		outdated := e.regexes[m.regex].timestamp == 0 || e.regexes[m.regex].version != version
		if m.regex != "" && (outdated || m.id == e.newcomer) {
			wanted[m.regex] = true
		}
	}
	for _, regex := range sortedKeys(wanted) {
		compiled, err := compileRegex(regex)
		if err != nil {
			continue // the regex uses syntax that only Kafka accepts
		}
		found := resolvedRegex{topics: []string{}, version: version, timestamp: e.now.UnixMilli()}
		for _, t := range e.image.Topics() {
			if compiled.MatchString(t.Name) {
				found.topics = append(found.topics, t.Name)
			}
		}
		found.topics = e.visible(regex, found.topics)
		old, known := e.regexes[regex]
		e.own()
		e.regexes[regex] = found
		if !known || !slices.Equal(old.topics, found.topics) {
			e.add(regexRecord(e.group.id, regex, found))
		}
	}
}

// compileRegex compiles a regular expression that must match the whole text.
func compileRegex(regex string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(regex); err != nil {
		return nil, err
	}
	return regexp.Compile(`\A(?:` + regex + `)\z`)
}

// topicsOf returns the existing topics to which a member subscribes, sorted.
func (e *edit) topicsOf(m *consumerMember) []string {
	names := slices.Concat(m.topics, e.regexes[m.regex].topics)
	slices.Sort(names)
	names = slices.Compact(names)
	return slices.DeleteFunc(names, func(name string) bool { _, ok := e.image.Topic(name); return !ok })
}

// subscribesLike reports whether two members have the same subscription.
func (m *consumerMember) subscribesLike(other *consumerMember) bool {
	return other != nil && m.regex == other.regex && slices.Equal(m.topics, other.topics)
}

// hashTopics returns a hash of the properties of the subscribed topics that affect the assignment.
func (e *edit) hashTopics() int64 {
	names := map[string]bool{}
	var last *consumerMember
	for _, m := range e.members {
		if m.subscribesLike(last) {
			continue
		}
		last = m
		for _, t := range e.topicsOf(m) {
			names[t] = true
		}
	}
	if len(names) == 0 {
		return 0
	}
	h := fnv.New64a()
	for _, name := range sortedKeys(names) {
		t, _ := e.image.Topic(name)
		_, _ = h.Write(t.ID[:])
		_, _ = h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(t.Partitions))))
	}
	return int64(h.Sum64())
}

// assignmentInterval is the minimum time between target assignments in a large group.
const assignmentInterval = time.Second

// postponesAssignment reports whether to leave computing the target assignment to a later heartbeat, so that a burst
// of joins needs only one computation (KIP-1263). Meanwhile, existing members follow the previous target, and new
// members have no partitions.
func (e *edit) postponesAssignment() bool {
	c := e.group.consumer
	from := e.s.cfg.ConsumerBatchFrom
	return c != nil && from > 0 && len(e.members) >= from && e.now.Sub(c.assigned).Abs() < assignmentInterval
}

// subscribesToTarget reports whether a member still subscribes to all existing topics of its target assignment.
func (e *edit) subscribesToTarget(m *consumerMember) bool {
	names := e.topicsOf(m)
	for id := range e.targets[m.id] {
		if t, ok := e.image.TopicByID(id); ok {
			if _, subscribed := slices.BinarySearch(names, t.Name); !subscribed {
				return false
			}
		}
	}
	return true
}

// assign computes a new target assignment if the group epoch has increased.
func (e *edit) assign() {
	if e.epoch <= e.assignmentEpoch {
		return
	}
	e.own()
	places := map[string]int{}
	var topics []assignedTopic
	members := make([]assignee, 0, len(e.members))
	var last *consumerMember
	for _, id := range sortedKeys(e.members) {
		m := e.members[id]
		a := assignee{id: id, instanceID: m.instanceID, previous: e.targets[id]}
		if m.subscribesLike(last) {
			a.topics = members[len(members)-1].topics
			members = append(members, a)
			continue
		}
		last = m
		for _, name := range e.topicsOf(m) {
			place, ok := places[name]
			if !ok {
				topic, _ := e.image.Topic(name)
				place = len(topics)
				places[name] = place
				topics = append(topics, assignedTopic{topic.ID, int32(len(topic.Partitions))})
			}
			a.topics = append(a.topics, place)
		}
		slices.Sort(a.topics)
		members = append(members, a)
	}
	for i, target := range assign(e.assignor(), members, topics) {
		id := members[i].id
		if old, ok := e.targets[id]; !ok || !old.equal(target) {
			e.targets[id] = target
			e.add(targetOfRecord(e.group.id, id, target))
		}
	}
	if c := e.group.consumer; c != nil {
		c.assigned = e.now
	}
	e.assignmentEpoch = e.epoch
	e.add(targetRecord(e.group.id, e.epoch))
}

func (e *edit) assignor() string {
	if name := assignorOf(e.members); name != "" && slices.Contains(e.s.cfg.ConsumerAssignors, name) {
		return name
	}
	return e.s.cfg.ConsumerAssignors[0]
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
