package worker

import (
	"fmt"

	"github.com/leatlog/leat/stream/report"
)

// RefuseLoss explains a loss in an internal topic, after which an app does not continue.
func RefuseLoss(app string, e *report.LostRecordsError) error {
	return fmt.Errorf("an internal topic has lost records, so results would be wrong: %w: "+
		"start the app over with `leat app reset %s`, or set Config.AcceptLostRecords (--accept-lost-records) to continue without them", e, app)
}
