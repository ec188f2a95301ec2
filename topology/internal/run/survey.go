package run

import (
	"bytes"
	"crypto/sha256"

	"github.com/leatlog/leat/internal/plan"
)

// survey finds out which of an output's rows belong to which of a task's windows, before a correction sends any of them.
//
// Suppose that a Map leaves the date out of the key. Monday's 14:00 and Tuesday's 14:00 then share a row, and correcting Monday
// would replace or delete Tuesday's result. So if any two windows share a row, the task leaves the output alone and says so.
// If it has withheld the windows' results, it must send them all the same. It does so oldest first, and retracts nothing.
//
// A survey isn't part of the checkpoint. A task that is reopened repeats it, and so also sees the windows that another
// process has added meanwhile. Any notes that remain from the earlier attempt are still true: those windows have led to those rows.
type survey struct {
	// name and owners are the name and the contents of [plan.Resend.Survey]. It maps each row to its window's key.
	name   string
	owners plan.Store
	// next is the key at which the survey continues.
	next       []byte
	isComplete bool
	sharesRows bool
}

// surveyFor returns a backfill's survey, or nil if it needs none.
func (i *Instance) surveyFor(b *plan.Backfill) *survey {
	if b.Resend == nil || b.Resend.Survey == nil {
		return nil
	}
	if name := b.Resend.Survey.Name; i.survey == nil || i.survey.name != name {
		i.survey = &survey{name: name, owners: i.Ctx.Store(name)}
	}
	return i.survey
}

// advanceSurvey is [Instance.Backfill] for as long as the survey is incomplete. The backfill itself stays at from.
func (i *Instance) advanceSurvey(s *survey, b *plan.Backfill, from []byte, limit int) (rows int, next []byte, err error) {
	rows, s.next, err = i.scan(b, s.next, limit)
	if leavesOutputAlone := s.sharesRows && b.Withheld == nil; err != nil || leavesOutputAlone {
		return rows, nil, err
	}
	s.isComplete = s.next == nil
	return rows, append([]byte{}, from...), nil
}

// note records that a window leads to a row. The two programs' windows are noted separately, because a session that has grown
// may well keep its row. A session can also grow during the survey, and then comes up again under another key.
func (s *survey) note(step resendStep, row string, window []byte, areSame func(a, b []byte) bool) error {
	key := surveyKey(step, row)
	owner, found, err := s.owners.Get(nil, key)
	if err != nil {
		return err
	}
	if found && !areSame(owner, window) {
		s.sharesRows = true
		return nil
	}
	return s.owners.Put(key, window, 0)
}

// belongsToOther reports whether another window has a current result in a row. s may be nil.
func (s *survey) belongsToOther(row string, window []byte) (bool, error) {
	if s == nil {
		return false, nil
	}
	owner, found, err := s.owners.Get(nil, surveyKey(surveyingCurrent, row))
	return found && !bytes.Equal(owner, window), err
}

func surveyKey(step resendStep, row string) []byte {
	sum := sha256.Sum256([]byte(row))
	return append(sum[:16], byte(step))
}

// IsSurveying reports whether the store must pass its windows to [Resender.Survey] instead of sending them.
func (r *Resender) IsSurveying() bool { return r.survey != nil && !r.survey.isComplete }

// Survey notes the rows that emit leads to. isCurrent is false if it emits a window's previous value.
func (r *Resender) Survey(isCurrent bool, emit func() error) error {
	step := surveyingPrevious
	if isCurrent {
		step = surveyingCurrent
	}
	_, err := r.try(step, emit)
	return err
}
