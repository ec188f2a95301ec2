// Package testhook lets the tests of other packages do to an App what no program may do.
package testhook

import (
	"net"
	"time"
)

// Package stream sets these. Each takes a *stream.App.
var (
	// Kill ends an App as kill -9 would: without a commit, and without a word to the group. cut is called in between and must cut
	// its connections.
	Kill func(app any, cut func())
	// SetWatchInterval sets the time between two checks of the topics. Call it before Run.
	SetWatchInterval func(app any, d time.Duration)
	// SetQueryListener serves the query port on l instead of a socket. Call it before Run.
	SetQueryListener func(app any, l net.Listener)
	// SetPatience sets how long work may wait without progress before that is a problem. Call it before Run.
	SetPatience func(app any, d time.Duration)
)

// ClusterOf returns the *memcluster.Cluster of a *streamtest.Driver.
var ClusterOf func(driver any) any
