package stream

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/client"
)

// LostRecordsError means that the cluster has lost records that the App needed.
//
// If they were in an input topic, the App reports the error to Config.OnError and continues, because the retention of a topic
// may delete records before the App reads them. Internal topics never delete records that were not processed. If they have
// lost some, the App fails, unless Config.AcceptLostRecords is set.
type LostRecordsError struct {
	Topic     string
	Partition int32
	// From is the next offset that the App wanted to read, and To is where it continues. The records between them are lost. If To
	// is less than From, the log has lost records that the App had already read, for example through an unclean leader
	// election. The App has then not read the records that replaced them.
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

// refusedLoss explains a loss after which the App does not continue.
func (a *App) refusedLoss(e *LostRecordsError) error {
	return fmt.Errorf("an internal topic has lost records, so results would be wrong: %w: "+
		"start the app over with `leat app reset %s`, or set Config.AcceptLostRecords to continue without them", e, a.cfg.AppID)
}

// reset returns what a fetcher does if the log of a source does not have the next offset.
func (a *App) reset(topic string) client.Reset {
	if a.repartition[topic] && !a.cfg.AcceptLostRecords {
		return client.ResetFail
	}
	return client.ResetNearest
}

// lostRecords reports lost records after which the App continues. It is safe for concurrent use.
func (a *App) lostRecords(p client.Partition, from, to int64) {
	a.metrics.lost.WithLabelValues(p.Topic, strconv.Itoa(int(p.Partition))).Add(float64(max(to-from, from-to)))
	err := &LostRecordsError{Topic: p.Topic, Partition: p.Partition, From: from, To: to}
	a.log.Warn().Err(err).Str("topic", p.Topic).Int32("partition", p.Partition).Int64("from", from).Int64("to", to).Msg("the cluster has lost records; continuing without them")
	a.status.report(err)
}

// sourceError explains why the App cannot continue to read a source.
func (a *App) sourceError(err error) error {
	var outside *client.OffsetError
	if !errors.As(err, &outside) {
		return err
	}
	e := &LostRecordsError{Topic: outside.Partition.Topic, Partition: outside.Partition.Partition, From: outside.Offset, To: outside.Start}
	if outside.Offset > outside.End {
		e.To = outside.End
	}
	return a.refusedLoss(e)
}
