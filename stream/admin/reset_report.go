package admin

import (
	"github.com/leatlog/leat/stream/internal/lifecycle/reset"
	"github.com/leatlog/leat/stream/report"
)

// ResetReport describes what a [Reset] does. See [report.Reset] for the fields.
type ResetReport report.Reset

// ReadsAgain reports whether the app will read records that it has processed before. If an offset is missing, it assumes so.
func (r *ResetReport) ReadsAgain() bool { return (*reset.Report)(r).ReadsAgain() }

// Warnings returns the consequences of the reset that a user should confirm, each as a sentence.
func (r *ResetReport) Warnings() (warnings []string) { return (*reset.Report)(r).Warnings() }
