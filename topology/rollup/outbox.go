package rollup

import (
	"encoding/binary"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/internal/run"
)

// A record from a collector to a merger begins with its kind:
//
//	cellsMessage    | id of the rule | labels of a group | its cell | ... |
//	coverageMessage | partition | number of partitions | id of a rule | time since which the collector has added all samples | ... |
//
// The hash of a group chooses one of a fixed number of keys, so that many cells share a record.
const (
	cellsMessage = iota
	coverageMessage

	messageKeys = 128
)

// outbox collects the cells of one rule and window into records.
type outbox struct {
	i        *run.Instance
	next     *run.Outlet[string, []byte]
	messages [messageKeys][]byte
}

func (o *outbox) add(rule uint64, labels metric.Labels, c *cell) error {
	key := xxhash.Sum64String(string(labels)) % messageKeys
	m := o.messages[key]
	if len(m) == 0 {
		m = binary.LittleEndian.AppendUint64(metric.AppendInts(m, cellsMessage), rule)
	}
	if m = c.append(metric.AppendText(m, labels)); len(m) < rowBytes {
		o.messages[key] = m
		return nil
	}
	o.messages[key] = nil
	return o.send(int(key), m, c.end)
}

// flush sends the remaining cells of the window with an end.
func (o *outbox) flush(end int64) error {
	for key, m := range o.messages {
		if o.messages[key] = nil; len(m) > 0 {
			if err := o.send(key, m, end); err != nil {
				return err
			}
		}
	}
	return nil
}

// announce tells all mergers which rules a collector has, and since when. Without that, a merger would take a window for complete
// although a collector has begun in the middle of it, or still runs the former rules during a deployment.
func (o *outbox) announce(partition int32, h *collectorHead, rules []*collectedRule) error {
	m := metric.AppendInts(nil, coverageMessage, int64(partition), int64(h.Partitions))
	for _, r := range rules {
		m = metric.AppendInts(binary.LittleEndian.AppendUint64(m, r.id), r.Since)
	}
	for key := range messageKeys {
		if err := o.send(key, m, max(0, h.Watermark)); err != nil {
			return err
		}
	}
	return nil
}

func (o *outbox) send(key int, message []byte, time int64) error {
	return emit(o.i, o.next, strconv.Itoa(key), message, time)
}

// emit sends a result that belongs to a time, and not to the current record.
func emit[V any](i *run.Instance, next *run.Outlet[string, V], key string, value V, time int64) error {
	current := i.Stamp
	i.Stamp = plan.Stamp{Turn: plan.Turn{Time: time, Rank: plan.LastRank, Partition: i.Ctx.Task().Partition}, Origin: plan.Exempt}
	err := next.Send(&run.Record[string, V]{Key: key, Value: value, Time: run.At(time)})
	i.Stamp = current
	return err
}
