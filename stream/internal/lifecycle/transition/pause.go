package transition

import (
	"context"
	"errors"
)

// Pauser returns what the owner of a pause says about itself when it joins the app's group. It is neither a serving
// process nor a candidate.
func Pauser(owner string) Member { return Member{Process: owner, Program: "command", Status: Stopping} }

// BeginPause asks the app's processes to stop committing. owner must be unique to this pause. It must then join the app's
// group as a [Pauser], which causes the census that tells the processes. They end the pause if the owner leaves the
// group, if a deploy is due, or after [Participant.Patience].
//
// A pause is only a request, so it guarantees nothing. The owner must check for itself that the app hasn't advanced.
//
// BeginPause returns [ErrConflict] during a deploy, or if a committed operation has work left.
func BeginPause(ctx context.Context, log Log, owner string) error {
	r, err := log.Read(ctx)
	if err != nil {
		return err
	}
	if r.Operation.Kind == Deploy || r.Operation.Phase == Finish {
		return ErrConflict
	}
	r.Operation = Operation{Kind: Save, Owner: owner}
	_, err = enter(ctx, log, r, Pause)
	return err
}

// EndPause ends an owner's pause, unless it has ended already.
func EndPause(ctx context.Context, log Log, owner string) error {
	for {
		r, err := log.Read(ctx)
		if err != nil || r.Operation.Owner != owner {
			return err
		}
		if err := end(ctx, log, r); !errors.Is(err, ErrConflict) { // a process can amend the manifest during a pause
			return err
		}
	}
}
