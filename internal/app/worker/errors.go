package worker

import "fmt"

// LostRecordsError means that the cluster has lost records that the app needed.
type LostRecordsError struct {
	Topic     string
	Partition int32
	// From is the next offset that the app wanted to read, and To is where it continues. The records between them are lost. If To
	// is less than From, the log has lost records that the app had already read, for example through an unclean leader
	// election. The app has then not read the records that replaced them.
	From, To int64
}

// Error implements error.
func (e *LostRecordsError) Error() string {
	if e.To < e.From {
		return fmt.Sprintf("topic %q, partition %d: the log ends at offset %d, though the app had read it up to offset %d: "+
			"records were lost, for example by an unclean leader election", e.Topic, e.Partition, e.To, e.From)
	}
	return fmt.Sprintf("topic %q, partition %d: the records from offset %d to before %d were deleted before the app had read them",
		e.Topic, e.Partition, e.From, e.To)
}

// RefuseLoss explains a loss in an internal topic, after which an app does not continue.
func RefuseLoss(app string, e *LostRecordsError) error {
	return fmt.Errorf("an internal topic has lost records, so results would be wrong: %w: "+
		"start the app over with `leat app reset %s`, or set Config.AcceptLostRecords to continue without them", e, app)
}
