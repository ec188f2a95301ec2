package deploy

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Succession records one [Change] in the app's next manifest. It is the only type that adds to a [manifest.Ledger] during a deploy.
// Its own copy of the change has that manifest as the new one.
type Succession struct {
	*Change
	commits Commits
	// generation is the deploy's number, should it need one. backfilled is the last generation whose backfills are done.
	generation, backfilled int64
	// replacesCut is set if the deploy retires a store or an output.
	replacesCut bool
}

// Manifest returns the app's next manifest.
func (s *Succession) Manifest() *manifest.Manifest { return s.new }

// Succeed derives the app's next manifest from the program's, by continuing the old manifest's ledger.
//
// The old manifest must exclude stores whose changelogs have been deleted, and is empty if the app had no state. If the two
// structures differ, commits must be the previous program's final commits.
func (c Change) Succeed(commits Commits) *Succession {
	old, m := c.old, c.new.Clone()
	c.new = m
	s := &Succession{Change: &c, commits: commits, backfilled: backfilledInAll(old, commits)}
	m.Ranks = keepRanks(m.Ranks, old.Ranks)
	m.Ledger = manifest.Ledger{
		Generation:   old.Generation,
		LastCut:      old.LastCut,
		Compacted:    merged(old.Compacted, m.Compacted),
		Renewed:      old.Renewed.Union(commits.renewed()),
		FormerFields: s.formerFields(commits),
		KeptResults:  s.keptResults(),
		RebuiltTurns: old.RebuiltTurns,
		RescaledTo:   old.RescaledTo,
	}
	for _, commit := range commits.all() { // checkpoints can outlive the manifest, in a reset or a restore
		m.Generation = max(m.Generation, commit.Checkpoint.Work.Deployed.Backfilled)
	}
	s.generation = m.Generation + 1
	s.continuePreloads()
	s.continueInFlight()
	if topics := s.retiredTopics(); len(topics) > 0 {
		s.replacesCut = true
		m.LastCut = commits.cut(topics...)
	}
	m.Previous = s.previousProgram()
	s.retireStores()
	s.retireTopics()
	s.enterPlaces()
	corrects := s.continueCorrections()
	resends := s.continueRestore()
	m.SortLists()

	cutsOver := corrects || resends || len(s.replacements) > 0
	isNew := func(e manifest.Entry) bool { return e.Generation == s.generation }
	hasPast := func(e manifest.Entry) bool {
		return isNew(e) && (len(old.Stores) > 0 || e.MissedUntil != plan.NoTime || e.Rebuilt != manifest.NotRebuilt)
	}
	retiresStore := len(s.retires()) > 0 // a rollback must tell the dead letters from before this deploy from later ones
	if cutsOver || retiresStore || slices.ContainsFunc(m.Entries, hasPast) {
		m.Generation = s.generation
	} else {
		for i, e := range m.Entries {
			if isNew(e) { // the whole app is new, so there is nothing to backfill
				m.Entries[i].Generation = 0
			}
		}
	}
	s.continueRewind()
	return s
}

// retiredTopics returns the topics upstream of the stores and outputs that this deploy retires.
func (s *Succession) retiredTopics() (topics []string) {
	removed := slices.DeleteFunc(s.old.Sinks(), func(sink *manifest.Operator) bool { return s.new.HasPlace(s.old.PlaceOf(sink)) })
	for _, o := range slices.Concat(s.retires(), removed) {
		topics = append(topics, s.old.TopicsBefore(o)...)
	}
	return topics
}

// previous returns a place's entry from before the deploy, brought up to date with the tasks' backfills.
func (s *Succession) previous(place manifest.Place) manifest.Entry {
	e := s.old.Entry(place)
	if e.Rebuilt == manifest.NotRebuilt && e.Generation <= s.backfilled {
		e.Generation = 0
	}
	return e
}

// ended returns the entry of a place that the app doesn't write after this deploy.
func (s *Succession) ended(place manifest.Place) manifest.Entry {
	e := s.previous(place)
	if e.End != manifest.InUse {
		if s.replacesCut {
			e.End = manifest.Forgotten
		}
		return e
	}
	e.End = manifest.AtLastCut
	if !s.old.HasPlace(place) { // a reset or a restore can leave a store without its operator
		e.End = manifest.Forgotten
	}
	if store, isStore := e.Place.Store(); isStore {
		e.Held = s.commits.hold(store)
	} else {
		s.endOutput(&e)
	}
	return e
}

// retireStores records the earlier stores that the new program lacks or replaces.
func (s *Succession) retireStores() {
	m := s.new
	for _, was := range slices.Concat(s.old.Stores, s.old.RetiredStores) {
		isKept := m.Store(was.Name) != nil && !s.isReplaced(was.Name)
		retired := was
		retired.Name = retiredName(m, &was)
		if isKept || m.RetiredStore(retired.Name) != nil {
			continue
		}
		m.RetiredStores = append(m.RetiredStores, retired)
		if !was.IsIndex() {
			e := s.ended(manifest.StorePlace(was.Name))
			e.Place = manifest.StorePlace(retired.Name)
			m.Put(e)
		}
	}
}

// retireTopics records the earlier outputs and repartition topics that the new program lacks.
func (s *Succession) retireTopics() {
	m := s.new
	for _, output := range s.old.OutputEntries() {
		if !m.HasPlace(output.Place) {
			m.Put(s.ended(output.Place))
		}
	}
	for _, t := range slices.Concat(s.old.Repartitions, s.old.RetiredRepartitions) {
		if m.AnyRepartition(t.Topic) == nil {
			m.RetiredRepartitions = append(m.RetiredRepartitions, t)
		}
	}
}

// enterPlaces records the new program's stores and outputs.
func (s *Succession) enterPlaces() {
	m := s.new
	for i := range m.Operators {
		o := &m.Operators[i]
		if m.PlaceOf(o) == manifest.NoPlace || m.RecordedEntry(m.PlaceOf(o)) != nil {
			continue
		}
		e := m.CompleteEntry(o)
		was := s.previous(e.Place)
		switch {
		case s.isRebuilt(o.Store), s.receivesHistory(o):
			e = s.rebuilt(o, e)
		case s.isAdded(o):
			e = s.added(o, e)
		default:
			e = s.kept(was, e)
			e.HadOtherTTL = s.hadOtherTTL(o.Store)
			s.keepJoin(o, &e)
		}
		if e.Window == "" { // the topic still has the earlier keys
			e.Window = was.Window
		}
		s.continueLag(o, &e)
		e.FrozenUntil = s.frozenUntil(e.Place)
		m.Put(e)
	}
}

// receivesHistory reports whether the deploy's rebuild has written an operator's output.
func (s *Succession) receivesHistory(o *manifest.Operator) bool {
	return o.WithHistory && !s.old.HasPlace(s.new.PlaceOf(o)) && slices.ContainsFunc(s.new.InputsFeeding(o), s.commits.HasRead)
}

// rebuilt amends a complete entry for a place that the rebuild has filled. Only [Succession.Adopt] learns whether the
// rebuild has covered all records.
func (s *Succession) rebuilt(o *manifest.Operator, e manifest.Entry) manifest.Entry {
	e.Rebuilt = manifest.SomeRecords
	e.Generation = s.generation
	if s.isReplaced(o.Store) {
		e.MissedUntil = s.replacements[o.Store].missingUntil
	}
	if was := s.joinChange(o); areOfJoin(o.Windows) && was != (plan.JoinChange{}) { // the store is new, but the earlier results remain
		terms := joinTerms(s.new.Store(o.Store))
		e.Join = plan.JoinChange{First: terms, MissedUntil: e.MissedUntil, At: plan.NoTime, LeftUntil: was.LeftUntil}
	}
	if s.isCaughtUp(o.Store) {
		retired := entryOfPrevious(s.old, o.Store)
		e.Rebuilt = cmp.Or(retired.Rebuilt, manifest.AllRecords) // until the verification finds a skipped record
		e.Inputs = retired.Inputs
		e.BeganLate = retired.BeganLate
		e.HadOtherTTL = retired.HadOtherTTL
		e.Join = retired.Join
		e.Lag = retired.Lag
		e.FormerTypes = retired.FormerTypes
		e.Unread = unreadAfterCatchUp(s.old, o.Store)
	}
	return e
}

// added amends a complete entry for a place that begins with this deploy.
func (s *Succession) added(o *manifest.Operator, e manifest.Entry) manifest.Entry {
	m := s.new
	reached := int64(plan.NoTime)
	if slices.ContainsFunc(m.InputsFeeding(o), s.commits.HasRead) { // otherwise only other inputs have advanced a shared repartition topic
		reached = s.commits.reached(m.TopicsBefore(o))
	}
	reached = max(reached, s.commits.reached(s.droppedInputs(o)))
	e.Generation = s.generation
	e.MissedUntil = s.missedUntil(o, reached)

	store := m.Store(o.Store)
	inheritsRows := store != nil && (store.Permanent || m.CanBeFilled(o))
	e.BeganLate = !inheritsRows && slices.ContainsFunc(e.Inputs, s.isUnderWay)
	return e
}

// isUnderWay reports whether the app has already processed some of an input's records.
func (s *Succession) isUnderWay(in manifest.Input) bool {
	hasAdvanced := s.commits.HasRead(in.Topic) && len(s.commits.cut(in.Topic)[in.Topic]) > 0
	return hasAdvanced && !s.isRecreated(in.Topic, manifest.Source)
}

// kept amends a complete entry for a place that keeps its contents.
func (s *Succession) kept(was, complete manifest.Entry) manifest.Entry {
	e := complete
	e.Rebuilt = was.Rebuilt
	e.Verified = was.Verified
	e.Generation = was.Generation
	e.Unread = was.Unread
	e.MissedUntil = was.MissedUntil
	isLate := func(in manifest.Input) bool {
		continues := func(before manifest.Input) bool { return before.Is(in.Topic, in.TopicID) && !before.IsPassed }
		return !slices.ContainsFunc(was.Inputs, continues) && s.isUnderWay(in)
	}
	e.BeganLate = was.BeganLate || slices.ContainsFunc(complete.Inputs, isLate)
	for _, in := range was.Inputs {
		if !complete.Reads(in.Topic, in.TopicID) {
			in.IsFormer = true
			in.IsPassed = in.IsPassed || s.new.Input(in.Topic) != nil
			e.Inputs = append(e.Inputs, in)
		}
	}
	return e
}
