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

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// consumeFlags are the flags of `leat consume`.
type consumeFlags struct {
	command.Connection
	from      string
	count     int64
	format    string
	partition int32
	untilEnd  bool
	committed bool
	skip      bool
	raw       bool
}

func consumeCommand(apps Apps) *cobra.Command {
	var f consumeFlags
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Print a topic's records to standard output",
		Long: `Print a topic's records to standard output. The command reads all partitions without joining a consumer
group. It runs until you press Ctrl-C, unless you set --count or --until-end.

With --json, each record is one line of JSON, and data that isn't valid UTF-8 is base64-encoded. Control
characters are escaped on a terminal, but written unchanged to files and pipes.

By default only committed records are shown, so each partition appears to end at its oldest open transaction.
--read-committed=false also shows records from open and aborted transactions. If an exactly-once app has
crashed, its aborted records will then look like duplicates.

The command decodes keys and values as the web console does, unless you set --raw:
  - Numbers, windowed keys and changelog rows become text if a stream app declares the topic's formats.
    On a terminal, the command also guesses the format of other binary data, or shows it as hex.
  - Data with a schema ID becomes JSON if client.properties or SCHEMA_REGISTRY_URL names a Schema Registry.
--json keeps the original bytes, and adds the fields decoded_key and decoded_value.`,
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
				f.Unreadable = func(err *client.UnreadableError) { cmd.PrintErrln("skipped:", command.Plain(err)) }
			}
			err = f.Run(cmd, func(ctx context.Context, s *command.Session) error {
				return f.consume(ctx, s, apps, args[0], parsed, cmd.ErrOrStderr())
			})
			if errors.Is(err, command.ErrInterrupted) && !f.untilEnd && f.count == 0 {
				return nil // there is no other way to stop
			}
			if _, ok := errors.AsType[*client.UnreadableError](err); ok {
				return fmt.Errorf("%w. If no replica has these records, --skip-unreadable continues after them", err)
			}
			return err
		},
	}
	f.AddFlags(cmd)
	cmd.Flags().StringVar(&f.from, "from", "start", "start, end, an `OFFSET`, or -N for the last N records of each partition")
	cmd.Flags().Int64Var(&f.count, "count", 0, "exit after this many records; 0 means no limit")
	cmd.Flags().StringVar(&f.format, "format", `%s\n`, formatHelp)
	cmd.Flags().Int32Var(&f.partition, "partition", -1, "read only this partition")
	cmd.Flags().BoolVar(&f.untilEnd, "until-end", false, "exit after reading the records that existed when the command started")
	cmd.Flags().BoolVar(&f.committed, "read-committed", true, "skip aborted transactions and wait for open ones; =false shows all records")
	cmd.Flags().BoolVar(&f.skip, "skip-unreadable", false, "report unreadable batches and skip them")
	cmd.Flags().BoolVar(&f.raw, "raw", false, "print keys and values as they are stored, without decoding them")
	return cmd
}

// consume prints records until --count or --until-end is reached, or ctx is done.
func (f *consumeFlags) consume(ctx context.Context, s *command.Session, apps Apps, topic string, layout format, notes io.Writer) error {
	value := topic
	if f.partition >= 0 {
		value = fmt.Sprintf("%s:%d", topic, f.partition)
	}
	partitions, err := resolvePartitions(ctx, s, value)
	if err != nil {
		return err
	}
	begin, ends, err := findPositions(ctx, s, partitions, f.from, f.committed)
	if err != nil {
		return err
	}
	if f.committed && f.untilEnd {
		if err := noteOpenTransactions(ctx, s, partitions, ends, notes); err != nil {
			return err
		}
	}
	c := consumer{flags: f, topic: topic, format: layout, out: bufio.NewWriterSize(command.Exact(s.Out), 64<<10), ends: ends}
	defer c.out.Flush()
	if !f.raw {
		formats, err := apps.TopicFormats(ctx, s, topic)
		if err != nil && ctx.Err() == nil {
			s.Warn("records may not be decoded, because the apps' plans can't be read: %v; --raw doesn't need the plans", err)
		}
		c.decoder = &recordDecoder{
			ctx: ctx, topic: topic, formats: formats, schemas: command.SchemaConverter(s.Cluster.Registry).Decode,
			timeout: f.Timeout, notes: notes, guesses: command.IsTerminal(s.Out) && !f.JSON, asJSON: f.JSON,
		}
	}
	if f.untilEnd {
		maps.DeleteFunc(begin, func(p client.Partition, offset int64) bool { return offset >= ends[p] })
		c.left = len(begin)
		if c.left == 0 {
			return nil
		}
	}
	refused := func(err error) { fmt.Fprintln(notes, "waiting:", command.Plain(err)) }
	return s.Read(ctx, client.FetcherConfig{ReadCommitted: f.committed, Refused: refused}, client.ResetFail, begin, c.write)
}

// noteOpenTransactions tells the user which partitions end early, because an open transaction hides the rest.
func noteOpenTransactions(ctx context.Context, s *command.Session, partitions []client.Partition, stable map[client.Partition]int64, notes io.Writer) error {
	ends, err := s.ListOffsets(ctx, partitions, client.LatestOffset, false)
	if err != nil {
		return err
	}
	// Fetch the stable offsets again. If one has advanced, the gap was caused by new records rather than an open
	// transaction.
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

// findPositions resolves the --from value to a starting offset in each partition. It also returns the partitions' end
// offsets.
func findPositions(ctx context.Context, s *command.Session, partitions []client.Partition, from string, committed bool) (begin, ends map[client.Partition]int64, err error) {
	starts, ends, err := s.Bounds(ctx, partitions, committed)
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
	format  format
	decoder *recordDecoder // nil if records are not decoded
	out     *bufio.Writer
	ends    map[client.Partition]int64
	left    int // with --until-end, the number of partitions still being read
	written int64
	line    []byte
}

// setLine formats a record into c.line.
func (c *consumer) setLine(partition int32, r *plan.Record) error {
	key, value, err := c.decoder.decode(partition, r)
	if err != nil {
		return err
	}
	if c.flags.JSON {
		c.line, err = inspect.AppendJSON(c.line[:0], c.topic, partition, r, key, value)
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
		c.ends[p] = -1 // don't count this partition again
		c.left--
		if c.left == 0 {
			return io.EOF
		}
	}
	return c.out.Flush()
}
