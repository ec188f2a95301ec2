// Package deferred implements operators that hold a record and emit it later: when a call returns ([Calls]) or at a
// given time ([Delay]).
//
// Operators start no goroutines. Async passes a plan.Call to the worker, and receives the result on the task's
// goroutine. If the task commits while a call is in flight, the record is saved in the operator's store. Holding back
// the record's offset instead would repeat the results of later records after a crash.
package deferred
