package status

import "github.com/leatlog/leat/stream/report"

// RebuildPrefix starts the title of a rebuild's problem when it is shown among the app's problems.
const RebuildPrefix = "Rebuild: "

// LongerRebuild chooses between two processes' reports of one rebuild. Either can be nil. Each process counts from its
// own start, so the report with the greater total covers more of the rebuild.
func LongerRebuild(a, b *report.Rebuild) *report.Rebuild {
	if a == nil {
		return b
	}
	if b != nil && b.Progress.Total > a.Progress.Total {
		return b
	}
	return a
}
