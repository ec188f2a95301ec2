package transition

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// Host is the process in which a [Participant] runs.
type Host interface {
	Now() time.Time
	// Rejoin asks the group for a census that knows of a revision.
	Rejoin(revision int64)
	// BeginDeploy is called just before the process begins an operation. The previous generation is still undisturbed.
	BeginDeploy(ctx context.Context, c Census) error
	// NeedsDrain reports whether the previous generation has records that are worth waiting for, in flight or before its
	// targets. Some time after BeginDeploy, it must give up and return false.
	NeedsDrain(ctx context.Context, targets plan.Offsets) (bool, error)
	// ChooseTargets returns the offsets up to which the previous generation must still read, if any. It must give up too.
	ChooseTargets(ctx context.Context) (plan.Offsets, error)
	// FollowTargets passes the current [Operation.Targets] to the process's tasks.
	FollowTargets(plan.Offsets)
	// Verify returns what to commit, or refuses the deploy. The app is held. If a rebuild has yet to finish, Verify calls
	// seal after its checks, and then waits for the rebuild. Only a deploy that rescales the app may leave work.
	Verify(ctx context.Context, r Record, isRehearsal bool, seal Seal) (Outcome, error)
	// Rehearsed reports that a rehearsal has passed and ended. The process must leave the status [Rehearsing] before its next step.
	Rehearsed()
	// Finish sees to it that a committed operation gets finished.
	Finish(ctx context.Context, r Record) error
	// Abandoned reports that the process has abandoned somebody's operation. why is a clause that can follow "because".
	Abandoned(op Operation, why string)
}

// Seal enters the phase [Sealed]. Its arguments become [Operation.Rebuild] and [Operation.Targets].
type Seal func(rebuild string, missed plan.Offsets) error

// Participant is a process's part in the state machine. If the census names the process as the successor, it deploys
// its program. Otherwise it makes sure that no operation holds the app forever. It is not safe for concurrent use.
type Participant struct {
	Log  Log
	Host Host
	// Patience is how long a serving process lets a deploy or a save stay in one phase.
	Patience time.Duration
	// Grace is how long a canary waits for crashed serving processes to return, before it takes their place.
	Grace time.Duration

	// revision is the last one that Step has read, and since is when it first did so.
	revision int64
	since    time.Time

	crashes crashes
}

// Step takes the next step, if there is one. Call it after each census, and keep calling it while [Census.IsChanging].
// An error means that the process can't run the app, for example because its deploy is refused.
func (p *Participant) Step(ctx context.Context, self Member, c Census) error {
	p.crashes.observe(c, p.Host.Now(), p.Grace)
	if !c.IsChanging() {
		return nil
	}
	if err := p.step(ctx, self, c); !errors.Is(err, ErrConflict) {
		return err
	}
	return nil // the next step will see what has changed
}

func (p *Participant) step(ctx context.Context, self Member, c Census) error {
	r, err := p.Log.Read(ctx)
	if err != nil {
		return err
	}
	if r.Revision != p.revision {
		p.revision = r.Revision
		p.since = p.Host.Now()
	}
	op := r.Operation
	p.Host.FollowTargets(op.Targets)
	isSuccessor := c.Successor == self.Process
	mayBegin := c.IsRehearsal || !p.crashes.delayDeploy()
	isOverdue := p.Host.Now().Sub(p.since) > p.Patience
	switch {
	case r.Revision != c.Revision:
		p.Host.Rejoin(r.Revision)
	case op.Phase == Steady && isSuccessor && mayBegin:
		return p.begin(ctx, r, self, c)
	case op.Phase == Finish && isSuccessor:
		return p.Host.Finish(ctx, r)
	case op.Phase == Steady, op.Phase == Finish:
	case op.Kind == Save && op.Owner != c.Successor:
		return p.abandon(ctx, r, "the command has left, or a deploy is about to begin")
	case op.Kind != Deploy && op.Kind != Save:
		return p.abandon(ctx, r, "the app has started")
	case op.Owner != c.Successor:
		return p.abandon(ctx, r, "the process that began it has left, or its version has lost the majority")
	case isSuccessor:
		return p.advance(ctx, r, self, c)
	case isOverdue && self.Program == r.Program && self.Status != Stopping:
		return p.abandon(ctx, r, "it has made no progress for "+p.Patience.String())
	}
	return nil
}

func (p *Participant) begin(ctx context.Context, r Record, self Member, c Census) error {
	if err := p.Host.BeginDeploy(ctx, c); err != nil {
		return err
	}
	r.Operation = Operation{Kind: Deploy, Owner: self.Process}
	first := Drain
	if c.Serving == 0 {
		first = Hold
	}
	r, err := enter(ctx, p.Log, r, first)
	p.Host.Rejoin(r.Revision) // a newer census may name no successor, and then nobody would look at the record
	return err
}

// advance moves this process's deploy on, once all members have followed its current phase.
func (p *Participant) advance(ctx context.Context, r Record, self Member, c Census) (err error) {
	isHeld := r.Operation.Phase != Drain
	hasFollowed := c.IsDraining
	if isHeld {
		hasFollowed = c.IsIdle
	}
	if !hasFollowed {
		return nil
	}
	needsDrain := false
	var targets plan.Offsets
	if c.Serving > 0 {
		if needsDrain, targets, err = p.checkDrain(ctx, r.Operation); err != nil {
			return refuse(ctx, p.Log, r, err)
		}
	}
	switch {
	case targets.Exceeds(r.Operation.Targets):
		r.Operation.Targets = targets
		_, err = enter(ctx, p.Log, r, Drain)
	case isHeld && needsDrain: // a window has closed just before the hold, and its results are in flight
		_, err = enter(ctx, p.Log, r, Drain)
	case isHeld:
		err = p.verifyAndCommit(ctx, r, self.Program, c.IsRehearsal)
	case !needsDrain:
		_, err = enter(ctx, p.Log, r, Hold)
	}
	return err
}

// checkDrain reports whether the drain must go on. Once it has ended, checkDrain returns the targets for another one.
func (p *Participant) checkDrain(ctx context.Context, op Operation) (needsDrain bool, targets plan.Offsets, err error) {
	needsDrain, err = p.Host.NeedsDrain(ctx, op.Targets)
	if err == nil && !needsDrain {
		targets, err = p.Host.ChooseTargets(ctx)
	}
	return needsDrain, targets, err
}

func (p *Participant) verifyAndCommit(ctx context.Context, r Record, program string, isRehearsal bool) error {
	outcome, err := p.Host.Verify(ctx, r, isRehearsal, func(rebuild string, missed plan.Offsets) error {
		r.Operation.Targets = missed
		r.Operation.Rebuild = rebuild
		sealed, err := enter(ctx, p.Log, r, Sealed)
		if err == nil {
			r = sealed
		}
		return err
	})
	if err != nil {
		return refuse(ctx, p.Log, r, err)
	}
	if isRehearsal {
		defer p.Host.Rehearsed()
		return end(ctx, p.Log, r)
	}
	if outcome.Work != nil {
		r.Operation = Operation{Kind: Rescale} // it has no owner yet, so the next census's successor can take it at once
	}
	_, err = commit(ctx, p.Log, r, program, outcome)
	return err
}

func (p *Participant) abandon(ctx context.Context, r Record, why string) error {
	if err := end(ctx, p.Log, r); err != nil {
		return err
	}
	p.Host.Abandoned(r.Operation, why)
	return nil
}
