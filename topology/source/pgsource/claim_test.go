package pgsource

import (
	"testing"

	"github.com/jackc/pglogrepl"
)

func memberAt(committed uint64, state claimState) *member {
	m := &member{declaration: new(declaration)}
	m.committed.Store(committed)
	m.claim.beginRead()
	m.claim.enter(state)
	return m
}

func TestSlotMovesOnlyAsFarAsEveryClaimAllows(t *testing.T) {
	for state, want := range map[claimState]pglogrepl.LSN{elsewhere: 0, verifying: 0, following: 100, queued: 200, loading: 0, stopped: 0} {
		if got := oldestNeeded([]*member{memberAt(200, following), memberAt(100, state)}); got != want {
			t.Errorf("with a claim in state %d, the slot may move to %s, want %s", state, got, want)
		}
	}
}

// Another process can change the position, so what this one remembers must not move the slot.
func TestStaleClaimDoesNotMoveTheSlot(t *testing.T) {
	for _, late := range []claimState{following, queued} {
		moved := memberAt(100, elsewhere)
		moved.claim.enter(late) // from a Read that is still returning
		if got := oldestNeeded([]*member{memberAt(200, following), moved}); got != 0 {
			t.Errorf("after a late change to state %d, the slot may move to %s", late, got)
		}
	}
}
