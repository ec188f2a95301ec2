// Package report declares what a running app reports about itself: its state, the parts of its health, its errors, and the steps of traces.
//
// You get these values from package stream: from App.Health, App.Run, queries, and the listeners in its Config. Find an error
// with [errors.As]:
//
//	var failed *report.OperatorError
//	if errors.As(err, &failed) {
//		log.Printf("operator %s failed at offset %d", failed.Operator, failed.Offset)
//	}
//
// Package stream has the errors, [State], [Problem], [TaskFailure] and [RestoreProgress] under the same names, so few programs
// import this package.
package report
