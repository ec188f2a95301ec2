package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// consumeFlags are the flags of `leat consume`.
type consumeFlags struct {
	connection
	from      string
	count     int64
	format    string
	partition int32
	untilEnd  bool
	committed bool
	skip      bool
	raw       bool
}

func consumeCommand() *cobra.Command {
	var f consumeFlags
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Write a topic's records to the standard output",
		Long: `Write a topic's records to the standard output. The command ends after --count records, at the end of
the topic with --until-end, or with Ctrl-C. It reads all partitions and does not join a group. With
--json each record is one line of JSON, and bytes that are not valid UTF-8 are base64. On a terminal,
control characters are escaped. Files and pipes get the records unchanged.

It shows only committed records, so the topic ends where its oldest open transaction begins. With
--read-committed=false it also shows the records of open and aborted transactions. The output of an
exactly-once app then seems to have duplicates after a crash.

If client.properties or SCHEMA_REGISTRY_URL names a Schema Registry, keys and values with a schema id are
shown as JSON. With --json they keep their bytes, and the JSON is in decoded_key and decoded_value.`,
		Example: `  leat consume greetings --from start --count 10 --format '%p@%o %k: %s\n'`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			parsed, err := parseFormat(f.format)
			if err != nil {
				return err
			}
			if f.count < 0 {
				return fmt.Errorf("invalid --count %d: use a positive number, or 0 for no limit", f.count)
			}
			if f.skip {
				f.unreadable = func(err *client.UnreadableError) { cmd.PrintErrln("skipped:", plainError{err}) }
			}
			err = f.run(cmd, func(ctx context.Context, s *session) error {
				return f.consume(ctx, s, args[0], parsed, cmd.ErrOrStderr())
			})
			if _, ok := errors.AsType[*client.UnreadableError](err); ok {
				return fmt.Errorf("%w. If no replica has these records, --skip-unreadable continues after them", err)
			}
			return err
		},
	}
	f.addFlags(cmd)
	cmd.Flags().StringVar(&f.from, "from", "start", "start, end, an `OFFSET`, or -N for the last N records of each partition")
	cmd.Flags().Int64Var(&f.count, "count", 0, "end after this many records; 0 means no limit")
	cmd.Flags().StringVar(&f.format, "format", `%s\n`, formatHelp)
	cmd.Flags().Int32Var(&f.partition, "partition", -1, "read only this partition")
	cmd.Flags().BoolVar(&f.untilEnd, "until-end", false, "end after the records that exist at the start")
	cmd.Flags().BoolVar(&f.committed, "read-committed", true, "skip aborted transactions and wait for open ones; =false shows all records")
	cmd.Flags().BoolVar(&f.skip, "skip-unreadable", false, "report batches that cannot be read, and continue after them")
	cmd.Flags().BoolVar(&f.raw, "raw", false, "do not decode keys and values that have a schema id")
	return cmd
}

// consume reads until it is done or ctx ends.
func (f *consumeFlags) consume(ctx context.Context, s *session, topic string, layout *format, notes io.Writer) error {
	value := topic
	if f.partition >= 0 {
		value = fmt.Sprintf("%s:%d", topic, f.partition)
	}
	partitions, err := s.partitions(ctx, value)
	if err != nil {
		return err
	}
	begin, ends, err := s.positions(ctx, partitions, f.from, f.committed)
	if err != nil {
		return err
	}
	if f.committed && f.untilEnd {
		if err := s.noteOpenTransactions(ctx, partitions, ends, notes); err != nil {
			return err
		}
	}
	c := consumer{flags: f, topic: topic, format: layout, out: bufio.NewWriterSize(exact(s.out), 64<<10), ends: ends}
	defer c.out.Flush()
	if decode := schemaConverter(s.cluster.Registry).Decode; decode != nil && !f.raw {
		c.schemas = &recordDecoder{ctx: ctx, decode: decode, timeout: f.timeout, notes: notes, ids: plan.SchemaIDs{Key: true, Value: true}}
	}
	if f.untilEnd {
		maps.DeleteFunc(begin, func(p client.Partition, offset int64) bool { return offset >= ends[p] })
		c.left = len(begin)
		if c.left == 0 {
			return nil
		}
	}
	refused := func(err error) { fmt.Fprintln(notes, "waiting:", plainError{err}) }
	return s.Read(ctx, client.FetcherConfig{ReadCommitted: f.committed, Refused: refused}, client.ResetFail, begin, c.write)
}

// noteOpenTransactions tells the user which partitions end early, because an open transaction hides the rest.
func (s *session) noteOpenTransactions(ctx context.Context, partitions []client.Partition, stable map[client.Partition]int64, notes io.Writer) error {
	ends, err := s.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return err
	}
	// A partition that only got more records since stable was looked up has a new stable offset too.
	still, err := s.ListOffsets(ctx, partitions, client.LatestOffset, true)
	if err != nil {
		return err
	}
	for _, p := range partitions {
		if ends[p] > stable[p] && still[p] == stable[p] {
			fmt.Fprintf(notes, "note: an open transaction hides partition %d from offset %d on: --read-committed=false shows the rest\n", p.Partition, stable[p])
		}
	}
	return nil
}

// positions returns the offsets that from, the value of --from, stands for, and the ends of the partitions.
func (s *session) positions(ctx context.Context, partitions []client.Partition, from string, committed bool) (begin, ends map[client.Partition]int64, err error) {
	starts, ends, err := inspect.Bounds(ctx, s.Client, partitions, committed)
	if err != nil || from == "start" {
		return starts, ends, err
	}
	if from == "end" {
		return maps.Clone(ends), ends, nil
	}
	n, err := strconv.ParseInt(from, 10, 64)
	if err != nil {
		return nil, nil, fmt.Errorf("invalid --from %q: use start, end, an offset such as 42, or -10 for the last ten records", from)
	}
	if n < 0 {
		begin, err = lastRecords(ctx, s.Client, n, starts, ends, committed)
		return begin, ends, err
	}
	for p, start := range starts {
		starts[p] = min(max(n, start), ends[p])
	}
	return starts, ends, nil
}

// consumer writes fetched records.
type consumer struct {
	flags   *consumeFlags
	topic   string
	format  *format
	schemas *recordDecoder // nil if records are not decoded
	out     *bufio.Writer
	ends    map[client.Partition]int64
	left    int // partitions that --until-end has not read to their end
	written int64
	line    []byte
}

// setLine formats a record.
func (c *consumer) setLine(partition int32, r *plan.Record) error {
	key, value, err := c.schemas.toJSON(partition, r)
	if err != nil {
		return err
	}
	if c.flags.json {
		c.line, err = inspect.AppendDecodedJSON(c.line[:0], c.topic, partition, r, key, value)
		return err
	}
	shown := *r
	if key != nil {
		shown.Key = key
	}
	if value != nil {
		shown.Value = value
	}
	c.line = c.format.appendRecord(c.line[:0], c.topic, partition, &shown)
	return nil
}

// write writes records. It returns io.EOF when the command is done.
func (c *consumer) write(p client.Partition, records *client.Records) error {
	for i := range records.Records {
		r := &records.Records[i]
		if c.flags.untilEnd && r.Offset >= c.ends[p] {
			break
		}
		if err := c.setLine(p.Partition, r); err != nil {
			return err
		}
		if _, err := c.out.Write(c.line); err != nil {
			return err
		}
		c.written++
		if c.written == c.flags.count {
			return io.EOF
		}
	}
	if end := c.ends[p]; c.flags.untilEnd && records.Next >= end && end >= 0 {
		c.ends[p] = -1 // counted
		c.left--
		if c.left == 0 {
			return io.EOF
		}
	}
	return c.out.Flush()
}
