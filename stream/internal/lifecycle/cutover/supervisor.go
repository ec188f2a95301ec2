// Package cutover tells a process when its rebuild has nearly caught up, and when it is complete. Package rebuild
// explains the design.
package cutover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

const (
	// rebuildLogInterval is how often a rebuild's progress is logged.
	rebuildLogInterval = 5 * time.Second
	// cutoverPoll is how often a process checks the rebuild while the app's output is paused for it.
	cutoverPoll = 10 * time.Millisecond
)

// Config configures a [Supervisor].
type Config struct {
	Follower *rebuild.Follower
	Log      zerolog.Logger
	// Stores names the rebuilt stores.
	Stores []string
	// Patience is [transition.Participant.Patience].
	Patience time.Duration
	// CommitInterval is documented in stream.Config.
	CommitInterval time.Duration
	// IsRunning reports whether this process's share of the rebuild has its tasks, and has restored their stores.
	IsRunning func() bool
	// IsLoading reports whether a new source has yet to write the rows of a table that the rebuild needs.
	IsLoading func() bool
	// Wake notifies the rebuild's tasks that their target offsets may have advanced.
	Wake func()
	// Publish receives the rebuild's progress after each poll.
	Publish func(*rebuild.Standing)
}

// Supervisor watches a rebuild on behalf of the process that will adopt its stores. Its other methods may be called
// while [Supervisor.Follow] is running.
type Supervisor struct {
	cfg               Config
	caughtUp, isClose atomic.Bool
}

// NewSupervisor returns the Supervisor of a rebuild that has yet to catch up.
func NewSupervisor(cfg Config) *Supervisor { return &Supervisor{cfg: cfg} }

// IsClose reports whether the rebuild is as close to the serving app as it will get, see [rebuild.CatchUp].
func (s *Supervisor) IsClose() bool { return s.isClose.Load() }

// HasCaughtUp reports whether the rebuild has ever been that close.
func (s *Supervisor) HasCaughtUp() bool { return s.caughtUp.Load() }

// Follow polls the rebuild until the serving program has been replaced, or until ctx ends. ended delivers the result of
// the app that recomputes the stores.
func (s *Supervisor) Follow(ctx context.Context, ended <-chan error) error {
	catchUp := rebuild.CatchUp{Stages: s.cfg.Follower.Stages(), Limit: s.cfg.Patience, CommitInterval: s.cfg.CommitInterval}
	var failure error
	logged := time.Now()
	for {
		isStarting := s.isStarting()
		status, err := s.cfg.Follower.Poll(ctx)
		switch {
		case errors.Is(err, rebuild.ErrOver): // ignore any failure, which the cutover itself may have caused
			s.caughtUp.Store(true)
			s.isClose.Store(true)
			return nil
		case failure != nil:
			return failure
		case errors.Is(err, rebuild.ErrRewound), errors.Is(err, client.ErrNotAuthorized):
			return err
		}
		isClose := err == nil && catchUp.Observe(status, time.Now())
		if isStarting {
			catchUp.Restart()
			isClose = false
		}
		switch {
		case isClose && s.HasCaughtUp():
			logged = time.Now()
		case isClose:
			s.caughtUp.Store(true)
			s.cfg.Log.Info().Msg("the rebuild has nearly caught up")
		case time.Since(logged) >= rebuildLogInterval:
			logged = time.Now()
			s.cfg.Log.Info().Err(err).Bool("waits_for_source", s.cfg.IsLoading()).Msg("rebuilding: " + catchUp.Progress(logged).String())
		}
		s.isClose.Store(isClose)
		s.cfg.Publish(catchUp.Standing(s.cfg.Stores, isClose, time.Now()))
		s.cfg.Wake()
		select {
		case <-time.After(s.pollInterval()):
		case failure = <-ended:
		case <-ctx.Done():
			return nil
		}
	}
}

// isStarting reports whether the rebuild has yet to get its tasks or its input. If it has caught up already, a rebalance
// for a further process doesn't count.
func (s *Supervisor) isStarting() bool {
	lacksTasks := !s.HasCaughtUp() && !s.cfg.IsRunning()
	return lacksTasks || s.cfg.IsLoading()
}

func (s *Supervisor) pollInterval() time.Duration {
	if s.HasCaughtUp() && s.cfg.Follower.Phase().IsUncommitted() {
		return cutoverPoll
	}
	return rebuild.PollInterval
}

// Finish seals the deploy once the new sources have loaded their tables, and waits for the rebuild to complete. The final
// targets are the ones that the previous program has missed, and the ends of the new inputs.
func (s *Supervisor) Finish(ctx context.Context, missed plan.Offsets, seal transition.Seal) (deploy.Outcome, error) {
	for s.cfg.IsLoading() {
		if !pause.For(ctx, cutoverPoll) {
			return deploy.Outcome{}, ctx.Err()
		}
	}
	targets, err := s.cfg.Follower.EndsOfNewInputs(ctx)
	if err != nil {
		return deploy.Outcome{}, err
	}
	maps.Copy(targets, missed)
	if err := seal(s.cfg.Follower.App(), targets); err != nil {
		return deploy.Outcome{}, err
	}
	return s.awaitComplete(ctx)
}

// awaitComplete waits until the rebuild has processed all input that the previous program has committed. If the sealed
// deploy is abandoned meanwhile, it returns [transition.ErrConflict].
func (s *Supervisor) awaitComplete(ctx context.Context) (deploy.Outcome, error) {
	logged := time.Now()
	for {
		status, err := s.cfg.Follower.Poll(ctx)
		switch {
		case err != nil:
			return deploy.Outcome{}, fmt.Errorf("wait for the rebuild: %w", err)
		case s.cfg.Follower.Phase() != transition.Sealed:
			return deploy.Outcome{}, transition.ErrConflict
		case status.Complete && status.Gap != nil:
			return deploy.Outcome{}, status.Gap
		case status.Complete:
			s.cfg.Log.Info().Msg("the rebuild is complete")
			return status.Outcome, nil
		}
		if s.HasCaughtUp() && time.Since(logged) >= rebuildLogInterval {
			logged = time.Now()
			s.cfg.Log.Warn().Int64("offsets_left", status.Lag()).
				Msg("the output is paused until the rebuild has reached the point at which the previous version stopped")
		}
		s.cfg.Wake()
		if !pause.For(ctx, s.pollInterval()) {
			return deploy.Outcome{}, ctx.Err()
		}
	}
}
