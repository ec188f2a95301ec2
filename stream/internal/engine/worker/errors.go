package worker

import (
	"fmt"

	"github.com/leatlog/leat/stream/report"
)

// RefuseLoss returns the error that stops an app when an internal topic has lost records.
func RefuseLoss(app string, e *report.LostRecordsError) error {
	return fmt.Errorf("an internal topic has lost records, so results would be wrong: %w: "+
		"start the app over with `leat app reset %s`, or set Config.AcceptLostRecords (--accept-lost-records) to continue without them", e, app)
}
