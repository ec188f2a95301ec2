package stream

import (
	"fmt"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
)

// State is the state of an [App].
type State uint8

// The states. An App begins as Created. While it runs, it changes between Rebalancing, Restoring, Running and OutOfSpace.
// At the end it is Stopping and then Stopped, or Failed.
const (
	// Created means that Run was not called yet.
	Created State = iota
	// Rebalancing means that the group is assigning the tasks. Tasks that do not move continue.
	Rebalancing
	// Restoring means that some tasks wait for their stores. The others run.
	Restoring
	// Running means that all tasks of this process run.
	Running
	// Stopping means that the App makes its last commit.
	Stopping
	// Stopped means that Run has returned without an error.
	Stopped
	// Failed means that Run has returned an error.
	Failed
	// OutOfSpace means that tasks with state wait for space on the disk (see Config.DiskTimeout). The others run.
	OutOfSpace
)

var stateNames = [...]string{"created", "rebalancing", "restoring", "running", "stopping", "stopped", "failed", "out-of-space"}

// String returns the name of the state in lower case.
func (s State) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// RestoreProgress is the progress of the restore of a store.
type RestoreProgress struct {
	Task  plan.TaskID
	Store string
	// Restored and Total count changelog offsets. Restored is 0 at the beginning of the restore and equals Total at its end.
	Restored, Total int64
}

// lifecycle holds the state of an App. It calls the listeners one at a time and in the order of the changes.
type lifecycle struct {
	mu        sync.Mutex
	state     State
	assigned  bool // the group has settled
	full      bool // tasks wait for room on the disk
	restoring int  // tasks that wait for their stores or to be opened
	lastError *HealthError

	listen  sync.Mutex // one listener at a time
	onState func(from, to State)
	onError func(error)
}

// State returns the present state.
func (a *App) State() State {
	a.status.mu.Lock()
	defer a.status.mu.Unlock()
	return a.status.state
}

// update makes a change, derives the state from it and calls the listener.
func (s *lifecycle) update(change func()) {
	s.listen.Lock()
	defer s.listen.Unlock()
	s.mu.Lock()
	from := s.state
	change()
	if s.state == Rebalancing || s.state == Restoring || s.state == Running || s.state == OutOfSpace {
		switch {
		case !s.assigned:
			s.state = Rebalancing
		case s.full:
			s.state = OutOfSpace
		case s.restoring > 0:
			s.state = Restoring
		default:
			s.state = Running
		}
	}
	to := s.state
	s.mu.Unlock()
	if from != to && s.onState != nil {
		s.onState(from, to)
	}
}

func (s *lifecycle) set(to State) { s.update(func() { s.state = to }) }

func (s *lifecycle) setAssigned(assigned bool) { s.update(func() { s.assigned = assigned }) }

func (s *lifecycle) setOutOfSpace(full bool) { s.update(func() { s.full = full }) }

func (s *lifecycle) addRestoring(n int) { s.update(func() { s.restoring += n }) }

// report passes an error to Config.OnError.
func (s *lifecycle) report(err error) {
	if err == nil {
		return
	}
	s.mu.Lock()
	s.lastError = &HealthError{Time: time.Now(), Message: err.Error()}
	s.mu.Unlock()
	if s.onError == nil {
		return
	}
	s.listen.Lock()
	defer s.listen.Unlock()
	s.onError(err)
}
