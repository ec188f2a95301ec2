package deploy

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Succeed turns a program's manifest into the app's next manifest, by continuing the ledger from old.
//
// old must exclude stores whose changelogs have been deleted, and is empty if the app had no state. If the two
// structures differ, commits must be the previous program's final commits.
func (m *Manifest) Succeed(old *Manifest, commits Commits) {
	m.Ranks = keepRanks(m.Ranks, old.Ranks)
	m.Ledger = Ledger{
		Generation:   old.Generation,
		Compacted:    merged(old.Compacted, m.Compacted),
		Renewed:      old.Renewed.Union(commits.renewed()),
		FormerFields: m.formerFields(old, commits),
		KeptResults:  m.keptResults(old, commits),
		RebuiltTurns: old.RebuiltTurns,
		RescaledTo:   old.RescaledTo,
	}
	for _, partitions := range commits { // checkpoints can outlive the manifest, in a reset or a restore
		for _, c := range partitions {
			m.Generation = max(m.Generation, c.Checkpoint.Work.Deployed.Backfilled)
		}
	}
	m.continuePreloads(old, commits)
	m.continueInFlight(old, commits, m.Generation+1)

	s := succession{old: old, new: m, commits: commits, generation: m.Generation + 1, backfilled: old.backfilled(commits)}
	m.LastCut = old.LastCut
	if topics := s.retiredTopics(); len(topics) > 0 {
		s.replacesCut = true
		m.LastCut = commits.cut(topics...)
	}
	m.Previous = s.previousProgram()
	s.retireStores()
	s.retireTopics()
	s.enterPlaces()
	corrects := m.continueCorrections(old, commits)
	resends := m.continueRestore(old)
	m.sortOwn()

	cutsOver := corrects || resends || len(m.ReplacedChangelogs()) > 0
	isNew := func(e Entry) bool { return e.Generation == s.generation }
	hasPast := func(e Entry) bool {
		return isNew(e) && (len(old.Stores) > 0 || e.MissedUntil != plan.NoTime || e.Rebuilt != NotRebuilt)
	}
	retiresStore := len(m.retires(old)) > 0 // a rollback must tell the dead letters from before this deploy from later ones
	if cutsOver || retiresStore || slices.ContainsFunc(m.Entries, hasPast) {
		m.Generation = s.generation
	} else {
		for i, e := range m.Entries {
			if isNew(e) { // the whole app is new, so there is nothing to backfill
				m.Entries[i].Generation = 0
			}
		}
	}
	m.continueRewind(old, commits)
}

// succession writes one deploy into the new manifest's ledger.
type succession struct {
	old, new *Manifest
	commits  Commits
	// generation is the deploy's number, should it need one. backfilled is the last generation whose backfills are done.
	generation, backfilled int64
	// replacesCut is set if the deploy retires a store or an output.
	replacesCut bool
}

// retiredTopics returns the topics upstream of the stores and outputs that this deploy retires.
func (s succession) retiredTopics() (topics []string) {
	removed := slices.DeleteFunc(s.old.sinks(), func(sink *ManifestOperator) bool { return s.new.hasPlace(s.old.place(sink)) })
	for _, o := range slices.Concat(s.new.retires(s.old), removed) {
		topics = append(topics, s.old.topicsBefore(o)...)
	}
	return topics
}

// previous returns a place's entry from before the deploy, brought up to date with the tasks' backfills.
func (s succession) previous(place string) Entry {
	e := s.old.entry(place)
	if e.Rebuilt == NotRebuilt && e.Generation <= s.backfilled {
		e.Generation = 0
	}
	return e
}

// ended returns the entry of a place that the app doesn't write after this deploy.
func (s succession) ended(place string) Entry {
	e := s.previous(place)
	if e.End != InUse {
		if s.replacesCut {
			e.End = Forgotten
		}
		return e
	}
	e.End = AtLastCut
	if !s.old.hasPlace(place) { // a reset or a restore can leave a store without its operator
		e.End = Forgotten
	}
	if store, isStore := e.store(); isStore {
		e.Held = s.commits.hold(store)
	} else {
		s.endOutput(&e)
	}
	return e
}

// retireStores records the earlier stores that the new program lacks or replaces.
func (s succession) retireStores() {
	m := s.new
	for _, was := range slices.Concat(s.old.Stores, s.old.RetiredStores) {
		isKept := find(m.Stores, was.Name) != nil && !m.isReplaced(was.Name)
		retired := was
		retired.Name = m.retiredName(&was)
		if isKept || find(m.RetiredStores, retired.Name) != nil {
			continue
		}
		m.RetiredStores = append(m.RetiredStores, retired)
		if !was.isIndex() {
			e := s.ended(storePlace(was.Name))
			e.Place = storePlace(retired.Name)
			m.put(e)
		}
	}
}

// retireTopics records the earlier outputs and repartition topics that the new program lacks.
func (s succession) retireTopics() {
	m := s.new
	for _, output := range s.old.outputEntries() {
		if !m.hasPlace(output.Place) {
			m.put(s.ended(output.Place))
		}
	}
	for _, t := range slices.Concat(s.old.Repartitions, s.old.RetiredRepartitions) {
		if find(m.Repartitions, t.Topic) == nil && find(m.RetiredRepartitions, t.Topic) == nil {
			m.RetiredRepartitions = append(m.RetiredRepartitions, t)
		}
	}
}

// enterPlaces records the new program's stores and outputs.
func (s succession) enterPlaces() {
	m := s.new
	for i := range m.Operators {
		o := &m.Operators[i]
		if m.place(o) == "" || find(m.Entries, m.place(o)) != nil {
			continue
		}
		e := m.completeEntry(o)
		was := s.previous(e.Place)
		switch {
		case m.isRebuilt(o.Store), s.receivesHistory(o):
			e = s.rebuilt(o, e)
		case m.isAdded(o, s.old):
			e = s.added(o, e)
		default:
			e = s.kept(was, e)
			e.HadOtherTTL = m.hadOtherTTL(o.Store, s.old)
			s.keepJoin(o, &e)
		}
		if e.Window == "" { // the topic still has the earlier keys
			e.Window = was.Window
		}
		e.FrozenUntil = s.frozenUntil(e.Place)
		m.put(e)
	}
}

// receivesHistory reports whether the deploy's rebuild has written an operator's output.
func (s succession) receivesHistory(o *ManifestOperator) bool {
	return o.WithHistory && !s.old.hasPlace(s.new.place(o)) && slices.ContainsFunc(s.new.inputsFeeding(o), s.commits.HasRead)
}

// rebuilt amends a complete entry for a place that the rebuild has filled. Only [Manifest.Adopt] learns whether the
// rebuild has covered all records.
func (s succession) rebuilt(o *ManifestOperator, e Entry) Entry {
	e.Rebuilt = SomeRecords
	e.Generation = s.generation
	if store := find(s.new.Stores, o.Store); store != nil {
		e.MissedUntil = store.replacement.missingUntil
	}
	if s.new.isCaughtUp(o.Store) {
		retired := s.old.entryOfPrevious(o.Store)
		e.Rebuilt = cmp.Or(retired.Rebuilt, AllRecords) // until the verification finds a skipped record
		e.Inputs = retired.Inputs
		e.BeganLate = retired.BeganLate
		e.HadOtherTTL = retired.HadOtherTTL
		e.Join = retired.Join
		e.FormerTypes = retired.FormerTypes
		e.Unread = s.old.unreadAfterCatchUp(o.Store)
	}
	return e
}

// added amends a complete entry for a place that begins with this deploy.
func (s succession) added(o *ManifestOperator, e Entry) Entry {
	m := s.new
	reached := int64(plan.NoTime)
	if slices.ContainsFunc(m.inputsFeeding(o), s.commits.HasRead) { // otherwise only other inputs have advanced a shared repartition topic
		reached = s.commits.reached(m.topicsBefore(o))
	}
	reached = max(reached, s.commits.reached(m.droppedInputs(o, s.old)))
	e.Generation = s.generation
	e.MissedUntil = m.missedUntil(o, s.old, reached)

	store := find(m.Stores, o.Store)
	inheritsRows := store != nil && (store.Permanent || m.canBeFilled(o))
	e.BeganLate = !inheritsRows && slices.ContainsFunc(e.Inputs, s.isUnderWay)
	return e
}

// isUnderWay reports whether the app has already processed some of an input's records.
func (s succession) isUnderWay(in Input) bool {
	hasAdvanced := s.commits.HasRead(in.Topic) && len(s.commits.cut(in.Topic)[in.Topic]) > 0
	return hasAdvanced && !s.new.isRecreated(in.Topic, "source", s.old)
}

// kept amends a complete entry for a place that keeps its contents.
func (s succession) kept(was, complete Entry) Entry {
	e := complete
	e.Rebuilt = was.Rebuilt
	e.Verified = was.Verified
	e.Generation = was.Generation
	e.Unread = was.Unread
	e.MissedUntil = was.MissedUntil
	isLate := func(in Input) bool {
		continues := func(before Input) bool { return before.is(in.Topic, in.TopicID) && !before.IsPassed }
		return !slices.ContainsFunc(was.Inputs, continues) && s.isUnderWay(in)
	}
	e.BeganLate = was.BeganLate || slices.ContainsFunc(complete.Inputs, isLate)
	for _, in := range was.Inputs {
		if !complete.reads(in.Topic, in.TopicID) {
			in.IsFormer = true
			in.IsPassed = in.IsPassed || s.new.topic(ManifestTopic{Topic: in.Topic, Role: "source"}) != nil
			e.Inputs = append(e.Inputs, in)
		}
	}
	return e
}
