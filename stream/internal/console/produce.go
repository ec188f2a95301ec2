package console

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

type produceData struct {
	Topic      string   `json:"topic"`
	Partitions int      `json:"partition_count"`
	Formats    []string `json:"formats"`
}

var produceFormats = []string{"string", "json", "int32", "int64", "float64", "hex", "null"}

// schemaFormat encodes JSON with the latest schema of the subject TOPIC-key or TOPIC-value.
const schemaFormat = "schema"

func producePage(ctx context.Context, r *request, t *client.Topic) (any, error) {
	formats := produceFormats
	if r.console.cfg.Schemas.Encode != nil {
		formats = append(slices.Clip(formats), schemaFormat)
	}
	return produceData{t.Name, len(t.Partitions), formats}, nil
}

func produce(ctx context.Context, r *request) (result any, next string, err error) {
	t, err := r.topic(ctx, r.name("topic"))
	if err != nil {
		return nil, "", err
	}
	entered, err := r.enteredRecord(ctx, t.Name)
	partition := rand.Int32N(int32(len(t.Partitions)))
	if text := r.FormValue("partition"); err == nil && text != "" {
		partition, err = parsePartition(t, text)
	} else if entered.Key != nil {
		partition = client.PartitionOf(entered.Key, int32(len(t.Partitions)))
	}
	if err != nil {
		return nil, "", err
	}
	offset, err := r.write(ctx, t, partition, entered)
	if err != nil {
		return nil, "", err
	}
	return map[string]any{"partition": partition, "offset": offset}, link("topics", t.Name, "records", partition, offset), nil
}

// write writes a record, and returns its offset.
func (s *session) write(ctx context.Context, t *client.Topic, partition int32, r record.Record) (int64, error) {
	producer, err := s.client.NewProducer(ctx, client.ProducerConfig{DeliveryTimeout: loadTimeout})
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	to, err := producer.Topic(ctx, t.Name)
	if err != nil {
		return 0, err
	}
	if err := to.Append(partition, time.Now().UnixMilli(), r.Key, r.Value, r.Headers); err != nil {
		return 0, err
	}
	err = producer.Flush(ctx)
	return to.NextOffset(partition) - 1, err
}

// enteredRecord builds a record from the submitted form. An empty key becomes null.
func (r *request) enteredRecord(ctx context.Context, topic string) (entered record.Record, err error) {
	encodePart := func(part, text string) ([]byte, error) {
		format := r.FormValue(part + "_format")
		if format == schemaFormat && r.console.cfg.Schemas.Encode != nil {
			return r.console.cfg.Schemas.Encode(ctx, topic+"-"+part, []byte(text))
		}
		return encode(format, text)
	}
	if text := r.FormValue("key"); text != "" {
		entered.Key, err = encodePart("key", text)
		if err != nil {
			return entered, invalid("invalid key: %v", err)
		}
	}
	// Browsers submit every line break as CRLF, so convert it back to LF.
	entered.Value, err = encodePart("value", strings.ReplaceAll(r.FormValue("value"), "\r\n", "\n"))
	if err != nil {
		return entered, invalid("invalid value: %v", err)
	}
	for line := range strings.FieldsFuncSeq(r.FormValue("headers"), func(c rune) bool { return c == '\r' || c == '\n' }) {
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return entered, invalid("invalid header %.80q: use name=value", line)
		}
		entered.Headers = append(entered.Headers, record.Header{Key: name, Value: []byte(value)})
	}
	return entered, nil
}

func encode(format, text string) (b []byte, err error) {
	var (
		n int64
		f float64
	)
	word := strings.TrimSpace(text)
	switch format {
	case "", "string":
		return []byte(text), nil
	case "json":
		return []byte(text), json.Unmarshal([]byte(text), new(json.RawMessage))
	case "null":
		return nil, nil
	case "hex":
		b, err = hex.DecodeString(strings.Join(strings.Fields(text), ""))
	case "int32":
		n, err = strconv.ParseInt(word, 10, 32)
		b = binary.BigEndian.AppendUint32(nil, uint32(n))
	case "int64":
		n, err = strconv.ParseInt(word, 10, 64)
		b = binary.BigEndian.AppendUint64(nil, uint64(n))
	case "float64":
		f, err = strconv.ParseFloat(word, 64)
		b = binary.BigEndian.AppendUint64(nil, math.Float64bits(f))
	default:
		return nil, fmt.Errorf("unknown format %q: use one of %s", format, list(produceFormats))
	}
	if err != nil {
		return nil, fmt.Errorf("%.40q is not valid %s: correct it, or choose another format", text, format)
	}
	return b, nil
}
