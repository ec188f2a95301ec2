// Package testhook gives tests access to App internals that aren't part of the public API.
//
// Package stream's own tests use it too. If they had an export_test.go instead, "go test" would compile stream a second
// time, along with every package through which the tests import it.
package testhook

import (
	"context"
	"net"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// Packages stream and streamtest set these functions.
var (
	// Of returns the controls of a *stream.App.
	Of func(app any) Controls
	// Tune returns the test settings in a *stream.Config, for the caller to change.
	Tune func(cfg any) *Tuning
	// ClusterOf returns the *memcluster.Cluster of a *streamtest.Driver.
	ClusterOf func(driver any) any
)

// Controls manipulates one App. Call Failpoint and the setters before Run.
type Controls interface {
	// SetWatchInterval sets how often the app checks its topics for changes.
	SetWatchInterval(d time.Duration)
	// SetFormerTimeout sets the time that a former member has to answer.
	SetFormerTimeout(d time.Duration)
	// SetQueryListener serves the query port on l instead of a socket.
	SetQueryListener(l net.Listener)
	// SetPatience sets how long work may wait without progress before that is a problem.
	SetPatience(d time.Duration)
	// Failpoint registers a function to run at each step of every commit.
	Failpoint(at func(step string))

	// Kill stops the app as kill -9 would, without committing or leaving the group. It calls cut, which must sever the
	// app's connections.
	Kill(cut func())
	// RefusePeers closes the liveness port, so that other processes consider this one dead.
	RefusePeers()
	// Reopen tells the app that a topic was deleted and created again.
	Reopen(topic *client.Topic)
	// Purge deletes records that are no longer needed from internal topics.
	Purge(ctx context.Context)
}

// Tuning holds settings that only tests change, mostly to shorten timeouts.
type Tuning struct {
	Now func() time.Time
	// DiskTimeout is the time that tasks wait for free space, and StopTimeout limits the last commit.
	DiskTimeout, StopTimeout time.Duration
	// DrainPatience is how long the shutdown drain may go without progress. The whole drain is limited to half of
	// StopTimeout.
	DrainPatience time.Duration
	// KeepUnusedStores is how long a process keeps the files of a store that it no longer needs.
	KeepUnusedStores time.Duration
	// AcceptableLag is how many changelog records a standby may be behind and still count as caught up. A task moves
	// immediately to a process that is caught up. Any other process must restore the state first.
	AcceptableLag int64
	// WarmUps limits how many standbys in each process may be restoring at once for tasks that are about to move.
	WarmUps int
	// Patience is how long work may stall before it is reported as a problem.
	Patience time.Duration
	// OwnerTimeout is how long a maintenance command may be silent before the process finishes its operation.
	OwnerTimeout time.Duration
	// QueryListener replaces the query port's socket, unless it is nil.
	QueryListener net.Listener
}
