package offline

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

const (
	// LongestPause limits a [Pause]. It is shorter than the processes' patience, after which they would end the pause themselves.
	LongestPause = 20 * time.Second
	// pauseSession is how long an app stays paused if the command is killed. Kafka's default settings allow nothing shorter.
	pauseSession = 6 * time.Second
)

var (
	// ErrPauseLost means that a deploy, another command or a change of the group's leader has ended or prevented a pause.
	// Another attempt may succeed.
	ErrPauseLost = errors.New("another change to the app has interrupted its pause")
	// ErrPauseExpired means that a pause has lasted for [LongestPause].
	ErrPauseExpired = fmt.Errorf("the app has resumed after a pause of %v", LongestPause)
)

// Pause asks a running app's processes not to commit. See [transition.BeginPause].
type Pause struct {
	// active ends with the pause, and its cause is the reason. stop ends it. left is closed once the app has been told.
	active context.Context
	stop   context.CancelCauseFunc
	left   chan struct{}
}

// Pause pauses the app, and returns when its processes have been told. They may still make a last commit. The caller must
// call [Pause.End], unless there is an error. a.Client must not be in use for another pause.
func (a App) Pause(ctx context.Context) (*Pause, error) {
	if err := plantopic.CheckRelease(ctx, a.Client, a.ID); err != nil {
		return nil, err
	}
	p := &Pause{left: make(chan struct{})}
	p.active, p.stop = context.WithCancelCause(ctx)
	told := make(chan struct{}, 1)
	go func() {
		defer close(p.left)
		a.keepPaused(p, told)
	}()
	select {
	case <-told:
		return p, nil
	case <-p.left:
		return nil, p.Err()
	}
}

// keepPaused begins the pause, stays in the app's group while the pause is active, and then ends it.
func (a App) keepPaused(p *Pause, told chan<- struct{}) {
	self := transition.Pauser(rand.Text())
	var expiry *time.Timer
	// The group would only join again after an error from a callback, so the callbacks have to stop it.
	giveUp := func(cause error) error {
		err := errors.Join(ErrPauseLost, cause)
		p.stop(err)
		return err
	}
	group := a.Client.NewGroup(client.GroupConfig{
		Group: a.ID, Protocol: assign.Protocol, SessionTimeout: pauseSession,
		UserData: func() []byte {
			return assign.AppendMember(nil, assign.Member{Process: self.Process, Program: self.Program, Status: self.Status})
		},
		// Only the app's processes can assign its tasks. If the group makes this member its leader, it leaves.
		Assign: func(context.Context, []client.Member) ([]client.Assignment, error) { return nil, giveUp(nil) },
		Assigned: func(userData []byte) (bool, error) {
			assignment, err := assign.DecodeTold(userData)
			if err != nil || assignment.Census.Successor != self.Process {
				return false, giveUp(err)
			}
			if expiry == nil {
				expiry = time.AfterFunc(LongestPause, func() { p.stop(ErrPauseExpired) })
				told <- struct{}{}
			}
			return false, nil
		},
		Lost: func(error) { p.stop(ErrPauseLost) },
	})
	log := plantopic.NewLog(a.Client, a.ID)
	err := transition.BeginPause(p.active, log, self.Process)
	if errors.Is(err, transition.ErrConflict) {
		err = fmt.Errorf("%w: %w", ErrPauseLost, err)
	}
	if err == nil {
		err = group.Run(p.active)
	}
	p.stop(err)
	if expiry != nil {
		expiry.Stop()
	}

	ending, cancel := context.WithTimeout(context.WithoutCancel(p.active), abortTimeout)
	defer cancel()
	if err := errors.Join(transition.EndPause(ending, log, self.Process), group.Leave(ending)); err != nil {
		a.Log.Warn().Err(err).Str("app", a.ID).Msg("ending the app's pause failed, so its processes will end it within a few seconds")
	}
}

// Err returns nil while the pause lasts, and afterwards the reason why it has ended.
func (p *Pause) Err() error { return context.Cause(p.active) }

// End lets the app resume.
func (p *Pause) End() {
	p.stop(nil)
	<-p.left
}
