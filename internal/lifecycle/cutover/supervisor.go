// Package cutover switches a process to rebuilt stores. A [Supervisor] decides when the process may join the app's
// group and when the rebuild is complete. [Files] then moves the rebuild's local stores into place. Package rebuild
// explains the design.
package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/internal/lifecycle/startup"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/report"
)

const (
	// rebuildLogInterval is how often a rebuild's progress is logged.
	rebuildLogInterval = 5 * time.Second
	// deadLetterInterval is how often a process looks for dead letters while it waits for the previous version to leave.
	deadLetterInterval = time.Second
	// cutoverPoll is how often a process checks the rebuild while the app's output is paused for it.
	cutoverPoll = 50 * time.Millisecond
)

// Config configures a [Supervisor].
type Config struct {
	Follower *rebuild.Follower
	// Checker belongs to the app that will adopt the stores. It checks whether the deploy can still go ahead.
	Checker *startup.Checker
	Log     zerolog.Logger
	// Stores names the rebuilt stores, and Stages is the rebuild's number of sub-topologies.
	Stores []string
	Stages int
	// Wake notifies the rebuild's tasks that their target offsets may have advanced.
	Wake func()
	// Publish receives the rebuild's progress after each poll.
	Publish func(*rebuild.Standing)
}

// Supervisor watches a rebuild on behalf of the process that will adopt its stores. Its other methods may be called
// while [Supervisor.Follow] is running.
type Supervisor struct {
	cfg Config
	// caughtUp is done once the rebuild is close enough for this process to join the serving app's group. Joining must
	// not happen earlier, because it makes the process report ready, and a rolling update then stops a serving process.
	caughtUp    context.Context
	setCaughtUp context.CancelFunc
}

// NewSupervisor returns the Supervisor of a rebuild that has yet to catch up.
func NewSupervisor(cfg Config) *Supervisor {
	s := &Supervisor{cfg: cfg}
	s.caughtUp, s.setCaughtUp = context.WithCancel(context.Background())
	return s
}

// HasCaughtUp reports whether the process may join its group.
func (s *Supervisor) HasCaughtUp() bool { return s.caughtUp.Err() != nil }

// AwaitCatchUp waits until the process may join its group, and reports whether that happened before ctx ended.
func (s *Supervisor) AwaitCatchUp(ctx context.Context) bool {
	select {
	case <-s.caughtUp.Done():
		return true
	case <-ctx.Done():
		return false
	}
}

// Follow polls the rebuild until the serving program has been replaced, or until ctx ends. ended delivers the result of
// the app that recomputes the stores.
func (s *Supervisor) Follow(ctx context.Context, ended <-chan error) error {
	catchUp := rebuild.CatchUp{Stages: s.cfg.Stages}
	var failure error
	deadLetters := startup.DeadLetterCounters{}
	checked := time.Now()
	logged := time.Now()
	for {
		status, err := s.cfg.Follower.Poll(ctx)
		if err == nil {
			err = s.noticeStop(ctx)
		}
		switch {
		case errors.Is(err, rebuild.ErrOver): // ignore any failure, which the cutover itself may have caused
			s.setCaughtUp()
			return nil
		case failure != nil:
			return failure
		case errors.As(err, new(*rebuild.AheadError)), errors.As(err, new(*report.PlanError)), errors.Is(err, client.ErrNotAuthorized):
			return err
		}
		isClose := err == nil && catchUp.Observe(status, time.Now())
		if s.caughtUp.Err() == nil && (isClose || time.Since(logged) >= rebuildLogInterval) {
			logged = time.Now()
			err = cmp.Or(err, s.cfg.Checker.CheckRebuild(ctx))
			switch {
			case errors.As(err, new(*report.PlanError)):
				return err
			case isClose && err == nil:
				s.tryToJoin(ctx)
			default:
				s.cfg.Log.Info().Err(err).Msg("rebuilding: " + catchUp.Progress(logged).String())
			}
		}
		if s.caughtUp.Err() != nil && time.Since(checked) >= deadLetterInterval {
			checked = time.Now()
			if err := s.cfg.Checker.CheckDeadLetters(ctx, deadLetters); errors.As(err, new(*report.PlanError)) {
				failure = err // the next poll shows whether the dead letter came after the cutover
			}
		}
		s.cfg.Publish(catchUp.Standing(s.cfg.Stores, s.caughtUp.Err() != nil, time.Now()))

		s.cfg.Wake()
		select {
		case <-time.After(rebuild.PollInterval):
		case failure = <-ended:
		case <-ctx.Done():
			return nil
		}
	}
}

// noticeStop lets the rebuild finish if the previous version has stopped before this process was ready.
func (s *Supervisor) noticeStop(ctx context.Context) error {
	if s.caughtUp.Err() != nil || !s.cfg.Follower.AwaitsFinalCut() {
		return nil
	}
	if stopped, err := s.cfg.Follower.ServingHasStopped(ctx); err != nil || !stopped {
		return err
	}
	if err := s.cfg.Checker.CheckRebuild(ctx); err != nil { // it may have stopped in the middle of a backlog
		return err
	}
	return s.cfg.Follower.DeclareFinal(ctx)
}

// tryToJoin lets the process join the app's group, unless the previous version has to catch up first.
func (s *Supervisor) tryToJoin(ctx context.Context) {
	err := s.cfg.Checker.CheckSkew(ctx)
	if err == nil {
		err = s.cfg.Follower.RequestCatchUp(ctx)
	}
	if err != nil {
		s.cfg.Log.Warn().Err(err).Msg("the rebuild is waiting for the previous version")
		return
	}
	s.cfg.Log.Info().Msg("the rebuild has nearly caught up; the app will switch to it when the previous version has left")
	s.setCaughtUp()
}

// AwaitComplete waits until the rebuild has processed all input that the previous program has committed.
func (s *Supervisor) AwaitComplete(ctx context.Context) (deploy.Outcome, error) {
	logged := time.Now()
	for {
		status, err := s.cfg.Follower.Poll(ctx)
		if err == nil && s.cfg.Follower.AwaitsFinalCut() {
			err = s.cfg.Follower.DeclareFinal(ctx)
		}
		switch {
		case err != nil:
			return deploy.Outcome{}, fmt.Errorf("wait for the rebuild: %w", err)
		case status.Complete && status.Gap != nil:
			return deploy.Outcome{}, status.Gap
		case status.Complete:
			s.cfg.Log.Info().Msg("the rebuild is complete; switching to the rebuilt stores")
			return status.Outcome, nil
		}
		if time.Since(logged) >= rebuildLogInterval {
			logged = time.Now()
			s.cfg.Log.Warn().Int64("offsets_left", status.Behind(status.Targets)).
				Msg("the output is paused until the rebuild has reached the point at which the previous version stopped")
		}
		s.cfg.Wake()
		if !pause.For(ctx, cutoverPoll) {
			return deploy.Outcome{}, ctx.Err()
		}
	}
}
