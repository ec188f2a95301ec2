// Package testhook gives other packages' tests access to App internals that aren't part of the public API.
package testhook

import (
	"net"
	"time"
)

// Package stream sets these. Each takes a *stream.App.
var (
	// Kill stops an App as kill -9 would, without committing or leaving the group. It calls cut, which must sever the
	// app's connections.
	Kill func(app any, cut func())
	// SetWatchInterval sets how often the app checks its topics for changes. Call it before Run.
	SetWatchInterval func(app any, d time.Duration)
	// SetQueryListener serves the query port on l instead of a socket. Call it before Run.
	SetQueryListener func(app any, l net.Listener)
	// SetPatience sets how long work may wait without progress before that is a problem. Call it before Run.
	SetPatience func(app any, d time.Duration)
)

// ClusterOf returns the *memcluster.Cluster of a *streamtest.Driver.
var ClusterOf func(driver any) any
