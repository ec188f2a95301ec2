package query

import "errors"

// The errors of queries. Package stream documents them.
var (
	ErrNotRunning  = errors.New("stream: the app does not run")
	ErrNoStore     = errors.New("stream: the app has no such store")
	ErrRestoring   = errors.New("stream: the store is being restored")
	ErrStale       = errors.New("stream: the store is too far behind its input")
	ErrUnreachable = errors.New("stream: the owner of the task did not answer")
)
