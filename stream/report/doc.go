// Package report defines the types that a running app uses to report its health and errors, and the results of
// package admin's operations.
//
// You receive an app's values from package stream, through App.Health, App.Run, queries and the callbacks in Config.
// Match a specific error with [errors.As]:
//
//	var failed *report.OperatorError
//	if errors.As(err, &failed) {
//		log.Printf("operator %s failed at offset %d", failed.Operator, failed.Offset)
//	}
package report
