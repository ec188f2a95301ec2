package redrive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// A malformed record fails twice: in the newer version, and in the rollback's rebuild. It already has a dead letter, and a
// second one would look like another bad record. So the rollback only notes that the existing letter is shared. When that
// letter is redriven, it counts as written after the rollback, and the stores that have caught up accept it too.

// mostShared limits the size of the note. Any further records get a second letter, which is equally correct.
const mostShared = 10_000

// sharedLetters is one rollback's part of the note under [plantopic.SharedLettersKey]. It identifies the letters by their
// contents, because a restore can change their offsets.
type sharedLetters struct {
	plan.Rollback
	Letters fingerprints `json:"letters"`
}

// fingerprints is a set of results from fingerprintOf.
type fingerprints map[uint64]bool

func fingerprintOf(letter *plan.Record, about map[string][]byte) uint64 {
	h := fnv.New64a()
	for _, part := range [][]byte{about[plan.HeaderOperator], about[plan.HeaderElement], about[plan.HeaderTimestamp], letter.Key, letter.Value} {
		fmt.Fprintf(h, "%q", part)
	}
	return h.Sum64()
}

func (r *redrive) decodeShared() (all []sharedLetters, _ error) {
	if r.sharedNote == nil {
		return nil, nil
	}
	if err := json.Unmarshal(r.sharedNote, &all); err != nil {
		return nil, fmt.Errorf("the note %q in the app's plan topic is damaged: %w", plantopic.SharedLettersKey(r.report.App), err)
	}
	return all, nil
}

// relabel moves a shared letter into the generation of its rollback.
func relabel(all []sharedLetters, record *plan.Record) {
	if len(all) == 0 {
		return
	}
	_, about := plan.SplitDeadLetter(record.Headers)
	letter, err := plan.ParseLetter(about)
	if err != nil {
		return // the app will give the damaged letter back
	}
	for _, shared := range all { // a later rollback may have shared the letter again
		if shared.Undoes(letter.FailedIn[0]) && shared.Letters[fingerprintOf(record, about)] {
			letter.FailedIn = []int64{shared.Generation}
			record.Headers = plan.WithLetter(record.Headers, letter)
		}
	}
}

// share returns the letters in the rebuild's topic for which the undone version's letter is still waiting. The first call
// decides that, and commits the note.
func (r *redrive) share(ctx context.Context, a Adopted) (fingerprints, error) {
	all, err := r.decodeShared()
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(s sharedLetters) bool { return s.Rollback == a.Rollback }); i >= 0 {
		return all[i].Letters, nil
	}
	waiting, undone := fingerprints{}, fingerprints{}
	err = r.eachWaiting(ctx, a.DeadLetters, func(record *plan.Record) {
		relabel(all, record)
		_, about := plan.SplitDeadLetter(record.Headers)
		letter, err := plan.ParseLetter(about)
		if _, _, canRedrive := plan.RouteOf(about); err != nil || !canRedrive || string(about[plan.HeaderApp]) != r.report.App {
			return
		}
		waiting[fingerprintOf(record, about)] = true
		if a.Undoes(letter.FailedIn[0]) {
			undone[fingerprintOf(record, about)] = true
		}
	})
	if err != nil {
		return nil, err
	}

	room := mostShared
	for _, earlier := range all {
		maps.DeleteFunc(earlier.Letters, func(fingerprint uint64, _ bool) bool { return !waiting[fingerprint] })
		room -= len(earlier.Letters)
	}
	all = slices.DeleteFunc(all, func(s sharedLetters) bool { return len(s.Letters) == 0 })
	shared := fingerprints{}
	_, err = eachDeadLetter(ctx, r.client, r.report.Topic, nil, func(_ int32, record *plan.Record) error {
		_, about := plan.SplitDeadLetter(record.Headers)
		if fingerprint := fingerprintOf(record, about); isFromRebuild(about) && undone[fingerprint] && len(shared) < room {
			shared[fingerprint] = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return shared, r.commitNote(ctx, plantopic.SharedLettersKey(r.report.App), append(all, sharedLetters{a.Rollback, shared}))
}

// eachWaiting calls each with the letters in some topics that have been neither redriven nor discarded. It leaves out the
// topics that the app may not read, so their records get a second letter.
func (r *redrive) eachWaiting(ctx context.Context, topics []string, each func(*plan.Record)) error {
	for _, topic := range topics {
		_, from, err := (&Counter{App: r.report.App, Topic: topic}).firstWaiting(ctx, r.client)
		if err == nil {
			_, err = eachDeadLetter(ctx, r.client, topic, from, func(_ int32, record *plan.Record) error {
				each(record)
				return nil
			})
		}
		if err != nil && !errors.Is(err, client.ErrNotAuthorized) && !errors.Is(err, client.ErrUnknownTopic) {
			return err
		}
	}
	return nil
}
