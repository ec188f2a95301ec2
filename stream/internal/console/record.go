package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/decode"
)

const (
	// cellBytes and pageBytes limit how much of a key or value is shown in a table cell and on the record's own page,
	// respectively.
	cellBytes, pageBytes = 300, 64 << 10
	// maxHeaders and headerBytes limit the headers on the page of a record.
	maxHeaders, headerBytes = 100, 4 << 10
)

// recordRow is a decoded record. It shares no memory with its batch.
type recordRow struct {
	Partition   int32        `json:"partition"`
	Offset      int64        `json:"offset"`
	Timestamp   int64        `json:"timestamp"`
	Key         decode.Value `json:"key"`
	Value       decode.Value `json:"value"`
	HeaderCount int          `json:"header_count"`
	Link        string       `json:"link"`
}

func newRecordRow(schemas plan.SchemaDecoder, p client.Partition, r *record.Record, formats decode.Formats, limit int) recordRow {
	key, value := decode.Fields(schemas, p.Topic, r, formats)
	address := link("topics", p.Topic, "records", p.Partition, r.Offset)
	return recordRow{p.Partition, r.Offset, r.Timestamp, key.Decode(limit), value.Decode(limit), len(r.Headers), address}
}

func (r *request) chosenFormats(topic string) decode.Formats {
	known := r.formatsOf(topic)
	return decode.Formats{Key: cmp.Or(r.FormValue("key_format"), known.Key), Value: cmp.Or(r.FormValue("value_format"), known.Value)}
}

type recordData struct {
	Topic string `json:"topic"`
	recordRow
	Headers []headerRow `json:"headers"`
	// Uncommitted is set if the record's transaction is open or aborted.
	Uncommitted bool `json:"uncommitted"`
}

type headerRow struct {
	Name  string       `json:"name"`
	Value decode.Value `json:"value"`
}

// recordAt parses a partition and offset into a range that covers one record.
func recordAt(t *client.Topic, partition, offset string) (client.Peek, error) {
	at, err := strconv.ParseUint(offset, 10, 62)
	if err != nil {
		return client.Peek{}, invalid("invalid offset %q: use a number", offset)
	}
	p, err := parsePartition(t, partition)
	return client.Peek{Topic: t, Partition: p, From: int64(at), To: int64(at) + 1}, err
}

// withRecord reads the single record in the given range and passes it to use. It returns an error if the record
// doesn't exist.
func (s *session) withRecord(ctx context.Context, at client.Peek, use func(*record.Record)) error {
	found := false
	_, err := s.peek(ctx, at, func(r *record.Record) bool {
		use(r)
		found = true
		return false
	})
	if !found && (err == nil || errors.Is(err, client.ErrOffsetOutOfRange)) {
		return notFound("partition %s-%d has no record at offset %d: retention or compaction may have removed it", at.Topic.Name, at.Partition, at.From)
	}
	return err
}

func recordPage(ctx context.Context, r *request, t *client.Topic) (any, error) {
	at, err := recordAt(t, r.name("partition"), r.name("offset"))
	if err != nil {
		return nil, err
	}
	d, formats := recordData{Topic: t.Name, Headers: []headerRow{}}, r.chosenFormats(t.Name)
	fill := func(found *record.Record) {
		d.recordRow = newRecordRow(r.console.cfg.Schemas.Decode, client.Partition{Topic: t.Name, Partition: at.Partition}, found, formats, pageBytes)
		for _, h := range found.Headers[:min(len(found.Headers), maxHeaders)] {
			d.Headers = append(d.Headers, headerRow{h.Key[:min(len(h.Key), headerBytes)], decode.Bytes("", h.Value, headerBytes)})
		}
	}
	if err = r.withRecord(ctx, at, fill); err != nil && statusOf(err) == http.StatusNotFound {
		at.Uncommitted = true
		d.Uncommitted = true
		err = r.withRecord(ctx, at, fill)
	}
	return d, err
}
