// Package deferred has the operators that emit a record later than they get it: after a call ([Async]) or at a time ([Delay]).
package deferred
