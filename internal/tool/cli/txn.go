package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// txnStates lists the states of a transactional ID. openStates is the subset in which a transaction is open.
var (
	txnStates  = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}
	openStates = txnStates[1:4]
)

// txnJSON is a transactional ID in JSON output.
type txnJSON struct {
	ID          string `json:"transactional_id"`
	State       string `json:"state"`
	ProducerID  int64  `json:"producer_id"`
	Coordinator int32  `json:"coordinator"`
}

func txnList(c *command.Connection) *cobra.Command {
	var (
		states    []string
		producers []int64
		openFor   time.Duration
	)
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List transactional IDs",
		Example: "  leat txn list --state Ongoing --open-for 1m",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, state := range states {
				if !slices.Contains(txnStates, state) {
					return fmt.Errorf("unknown --state %q: use %s", state, strings.Join(txnStates, ", "))
				}
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				listed, err := client.Admin(s.Client).ListTransactions(ctx, producers, states)
				err = s.CheckListing(ctx, err, "transactional ids", metadata.TransactionsTopic)
				if err == nil && openFor > 0 && len(listed) > 0 {
					var described kadm.DescribedTransactions
					described, err = describeTransactions(ctx, s, listed.TransactionalIDs()...)
					for id := range listed {
						if started := startOf(described[id]); started.IsZero() || time.Since(started) <= openFor {
							delete(listed, id)
						}
					}
				}
				if err != nil {
					return err
				}
				if !s.JSON { // a hanging transaction has no ID, so the list can't show it
					problems, err := inspect.TransactionProblems(ctx, s.Client)
					if err := s.TolerateOutage(err, "stuck transactions may be missing"); err != nil {
						return err
					}
					defer printProblems(s, problems...)
				}
				views := []txnJSON{}
				for _, t := range listed.Sorted() {
					views = append(views, txnJSON{t.TxnID, t.State, t.ProducerID, t.Coordinator})
				}
				return s.PrintTable(views, []any{"TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"}, func(v txnJSON) []any {
					return []any{v.ID, v.State, v.ProducerID, v.Coordinator}
				})
			})
		},
	}
	cmd.Flags().StringSliceVar(&states, "state", nil, "list only IDs in this `STATE`, such as Ongoing; separate several with commas")
	cmd.Flags().Int64SliceVar(&producers, "producer-id", nil, "list only entries with this producer ID; separate several with commas")
	cmd.Flags().DurationVar(&openFor, "open-for", 0, "list only IDs whose transaction has been open for longer than this")
	return cmd
}

// startOf returns when an open transaction began, and the zero time if none is open.
func startOf(t kadm.DescribedTransaction) time.Time {
	if t.StartTimestamp < 0 || !slices.Contains(openStates, t.State) {
		return time.Time{}
	}
	return time.UnixMilli(t.StartTimestamp)
}

// txnDescriptionJSON is the JSON output of `leat txn describe`.
type txnDescriptionJSON struct {
	txnJSON
	Epoch      int16    `json:"producer_epoch"`
	Timeout    int64    `json:"timeout_ms"`
	Started    *int64   `json:"started"`
	OpenFor    *int64   `json:"open_for_ms"`
	Partitions []string `json:"partitions"`
}

func txnDescribe(c *command.Connection) *cobra.Command {
	var topic string
	cmd := &cobra.Command{
		Use:   "describe TRANSACTIONAL-ID | --topic TOPIC",
		Short: "Show a transactional ID, or the producers writing to a topic",
		Long: `Show a transactional ID's state and timeout. If it has an open transaction, also show the transaction's
start time and partitions.

With --topic, show the producers known to each partition's leader, and the offsets at which their open
transactions start. You need these values for "leat txn abort --topic".`,
		Example: "  leat txn describe billing-1\n  leat txn describe --topic orders:0,2",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 1) == (topic != "") {
				return errors.New("give either a transactional id or --topic, not both")
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				if topic != "" {
					return describeProducers(ctx, s, topic)
				}
				d, err := findTransaction(ctx, s, args[0])
				if err != nil {
					return err
				}
				return printTransaction(s, d)
			})
		},
	}
	cmd.Flags().StringVar(&topic, "topic", "", "show the producers of `TOPIC`, or TOPIC:0,2 for some of its partitions")
	return cmd
}

func describeTransactions(ctx context.Context, s *command.Session, ids ...string) (kadm.DescribedTransactions, error) {
	return client.PastAbsent(func() (kadm.DescribedTransactions, error) {
		return client.Admin(s.Client).DescribeTransactions(ctx, ids...)
	})
}

// findTransaction describes a transactional ID.
func findTransaction(ctx context.Context, s *command.Session, id string) (kadm.DescribedTransaction, error) {
	described, err := describeTransactions(ctx, s, id)
	d := described[id]
	if err = cmp.Or(err, d.Err); err != nil {
		err = fmt.Errorf("describe transactional id %q: %w", id, err)
	}
	return d, err
}

func printTransaction(s *command.Session, d kadm.DescribedTransaction) error {
	view := txnDescriptionJSON{txnJSON{d.TxnID, d.State, d.ProducerID, d.Coordinator}, d.ProducerEpoch, int64(d.TimeoutMillis), nil, nil, []string{}}
	for _, t := range d.Topics.Sorted() {
		for _, p := range t.Partitions {
			view.Partitions = append(view.Partitions, fmt.Sprintf("%s-%d", t.Topic, p))
		}
	}
	started, openFor := "-", "-"
	if at := startOf(d); !at.IsZero() {
		open := time.Since(at)
		view.Started = new(at.UnixMilli())
		view.OpenFor = new(open.Milliseconds())
		started, openFor = at.Format(time.RFC3339), open.Round(time.Millisecond).String()
	}
	return s.Print(view, func(w io.Writer) {
		command.Row(w, "transactional id", view.ID)
		command.Row(w, "state", view.State)
		command.Row(w, "producer", fmt.Sprintf("%d, epoch %d", view.ProducerID, view.Epoch))
		command.Row(w, "coordinator", view.Coordinator)
		command.Row(w, "timeout", time.Duration(view.Timeout)*time.Millisecond)
		command.Row(w, "started", started)
		command.Row(w, "open for", openFor)
		command.Row(w, "partitions", strings.Join(view.Partitions, " "))
	})
}

// producerJSON is a producer of a partition in JSON output.
type producerJSON struct {
	Topic            string `json:"topic"`
	Partition        int32  `json:"partition"`
	ProducerID       int64  `json:"producer_id"`
	Epoch            int16  `json:"producer_epoch"`
	CoordinatorEpoch int32  `json:"coordinator_epoch"`
	LastSequence     int32  `json:"last_sequence"`
	LastTimestamp    int64  `json:"last_timestamp"`
	Start            *int64 `json:"start_offset"` // first offset of the open transaction, or null
}

// readProducers asks the partitions' leaders for their active producers.
func readProducers(ctx context.Context, s *command.Session, partitions []client.Partition) ([]producerJSON, error) {
	described, err := client.Admin(s.Client).DescribeProducers(ctx, client.SetOf(slices.Values(partitions)))
	views := []producerJSON{}
	for _, p := range described.SortedPartitions() {
		if p.Err != nil {
			err = errors.Join(err, fmt.Errorf("%s-%d: %w", p.Topic, p.Partition, p.Err))
		}
		for _, a := range p.ActiveProducers.Sorted() {
			views = append(views, producerJSON{a.Topic, a.Partition, a.ProducerID, a.ProducerEpoch, a.CoordinatorEpoch, a.LastSequence,
				a.LastTimestamp, command.Known(a.CurrentTxnStartOffset)})
		}
	}
	return views, err
}

func describeProducers(ctx context.Context, s *command.Session, topic string) error {
	partitions, err := resolvePartitions(ctx, s, topic)
	if err != nil {
		return err
	}
	views, err := readProducers(ctx, s, partitions)
	if err := s.TolerateOutage(err, "the producers of some partitions are unknown"); err != nil {
		return err
	}
	headings := []any{"TOPIC", "PARTITION", "PRODUCER", "EPOCH", "LAST WRITTEN", "OPEN TRANSACTION FROM"}
	return s.PrintTable(views, headings, func(p producerJSON) []any {
		from := "-"
		if p.Start != nil {
			from = fmt.Sprintf("offset %d", *p.Start)
		}
		return []any{p.Topic, p.Partition, p.ProducerID, p.Epoch, time.UnixMilli(p.LastTimestamp).Format(time.RFC3339), from}
	})
}

// hangingFlags select the transaction that `leat txn abort` or `leat txn commit` ends in one partition.
type hangingFlags struct {
	topic      string
	partition  int32
	start      int64
	producerID int64
	force      bool
}

func txnAbort(c *command.Connection) *cobra.Command {
	var a hangingFlags
	cmd := &cobra.Command{
		Use:   "abort TRANSACTIONAL-ID | --topic TOPIC --partition N (--start-offset N | --producer-id N)",
		Short: "Abort an open or hanging transaction",
		Long: `Given a transactional ID, abort its open transaction in all partitions and fence its producer.

With --topic, abort a hanging transaction in one partition. A transaction is hanging if no coordinator knows
about it. It will never end, and read_committed consumers can't read past it. Select the transaction by its
start offset or producer ID, which "leat txn describe --topic" shows.

If a coordinator does know about the transaction, --topic would abort only part of it, so the command refuses
unless you add --force.`,
		Example: "  leat txn abort billing-1\n  leat txn abort --topic orders --partition 2 --start-offset 1207",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.check(cmd, args); err != nil {
				return err
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
				if len(args) == 0 {
					return endInPartition(ctx, s, &a, false)
				}
				if err := fence(ctx, s, args[0]); err != nil {
					return err
				}
				return s.Report(map[string]any{"aborted": args[0]}, "transactional id %s has no open transaction, and its producer is fenced", args[0])
			})
		},
	}
	a.register(cmd)
	return cmd
}

func txnCommit(c *command.Connection) *cobra.Command {
	var a hangingFlags
	cmd := &cobra.Command{
		Use:   "commit --topic TOPIC --partition N (--start-offset N | --producer-id N)",
		Short: "Commit a hanging transaction in one partition",
		Long: `Commit a hanging transaction in one partition, so that its records become visible. Use this only if
the producer's commit was confirmed, but its marker never reached the partition. You can't undo it.

"leat txn describe --topic" shows open transactions. If a coordinator knows the transaction, only part
of it would be committed, so the command refuses unless you add --force.`,
		Example: "  leat txn commit --topic orders --partition 2 --start-offset 1207",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if a.topic == "" {
				return errors.New("--topic is missing: name the topic in which the transaction hangs")
			}
			if err := a.check(cmd, nil); err != nil {
				return err
			}
			return c.Run(cmd, func(ctx context.Context, s *command.Session) error { return endInPartition(ctx, s, &a, true) })
		},
	}
	a.register(cmd)
	return cmd
}

func (a *hangingFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&a.topic, "topic", "", "topic of the hanging transaction")
	cmd.Flags().Int32Var(&a.partition, "partition", -1, "partition of the hanging transaction")
	cmd.Flags().Int64Var(&a.start, "start-offset", -1, "offset where the transaction starts")
	cmd.Flags().Int64Var(&a.producerID, "producer-id", -1, "producer ID of the transaction")
	cmd.Flags().BoolVar(&a.force, "force", false, cmd.Name()+" the transaction in this partition even if a coordinator knows it")
}

// check reports missing or conflicting arguments.
func (a *hangingFlags) check(cmd *cobra.Command, args []string) error {
	inPartition := slices.ContainsFunc([]string{"topic", "partition", "start-offset", "producer-id", "force"}, cmd.Flags().Changed)
	switch {
	case len(args) == 1 && inPartition:
		return errors.New("give either a transactional id or --topic, not both")
	case len(args) == 1:
		return nil
	case a.topic == "":
		return errors.New("name a transactional id (`leat txn list` shows them), or the --topic and --partition of a hanging transaction")
	case a.partition < 0:
		return fmt.Errorf("--partition is missing: name the partition of topic %q in which the transaction hangs", a.topic)
	case (a.start < 0) == (a.producerID < 0):
		return fmt.Errorf("give either --start-offset or --producer-id; `leat txn describe --topic %s` shows both", a.topic)
	}
	return nil
}

// fence aborts the open transaction of a transactional id and fences its producer, as a new producer with
// that id would. It returns when the abort is complete.
func fence(ctx context.Context, s *command.Session, id string) error {
	d, err := findTransaction(ctx, s, id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if err := s.Fence(ctx, id, time.Duration(d.TimeoutMillis)*time.Millisecond); err != nil {
		return fmt.Errorf("fence the producer of transactional id %q: %w", id, err)
	}
	return nil
}

// endInPartition commits or aborts a transaction in one partition (KIP-664).
func endInPartition(ctx context.Context, s *command.Session, a *hangingFlags, commit bool) error {
	if err := checkCoordinators(ctx, s, a); err != nil {
		return err
	}
	p, err := findProducer(ctx, s, a)
	if err != nil {
		return err
	}
	switch owner, err := ownerOf(ctx, s, p); {
	case err != nil:
		return err
	case owner == nil || a.force:
	case commit:
		return fmt.Errorf("the transaction belongs to transactional id %q, which is in the state %s: wait for its coordinator to end it. "+
			"Add --force only if the state stays PrepareCommit", owner.TxnID, owner.State)
	default:
		return fmt.Errorf("the transaction does not hang: it belongs to transactional id %q, whose coordinator aborts it after %v; "+
			"`leat txn abort %s` aborts it now in all partitions, and --force only in this one",
			owner.TxnID, time.Duration(owner.TimeoutMillis)*time.Millisecond, printable.Arg(owner.TxnID))
	}
	if err := endTransaction(ctx, s, p, commit); err != nil {
		return err
	}
	did := "aborted"
	if commit {
		did = "committed"
	}
	return s.Report(map[string]any{did: p}, "%s the transaction of producer %d, epoch %d, that started at offset %d of %s-%d",
		did, p.ProducerID, p.Epoch, *p.Start, p.Topic, p.Partition)
}

// checkCoordinators returns an error if a coordinator is offline. Its transactions would look as if they were hanging.
func checkCoordinators(ctx context.Context, s *command.Session, a *hangingFlags) error {
	offline, err := s.HasOfflinePartitions(ctx, metadata.TransactionsTopic)
	if offline && !a.force {
		return fmt.Errorf("partitions of %s are offline, so a coordinator may still know the transaction: "+
			"resolve the problems that `leat cluster brokers` shows, or add --force to end it in only this partition", metadata.TransactionsTopic)
	}
	return err
}

// endTransaction writes the marker that commits or aborts the open transaction of a producer in one partition.
func endTransaction(ctx context.Context, s *command.Session, p producerJSON, commit bool) error {
	var topics kadm.TopicsSet
	topics.Add(p.Topic, p.Partition)
	written, err := client.Admin(s.Client).WriteTxnMarkers(ctx, kadm.TxnMarkers{ProducerID: p.ProducerID, ProducerEpoch: p.Epoch, Commit: commit,
		CoordinatorEpoch: max(0, p.CoordinatorEpoch), Topics: topics}) // use 0 instead of -1, which means no marker has been written yet
	if err == nil {
		result, ok := written[p.ProducerID].Topics[p.Topic].Partitions[p.Partition]
		err = result.Err
		if !ok {
			err = errors.New("the broker did not answer for the partition")
		}
	}
	if err != nil {
		return fmt.Errorf("end the transaction of producer %d in %s-%d: %w", p.ProducerID, p.Topic, p.Partition, err)
	}
	return nil
}

// findProducer returns the producer of the open transaction that the flags select.
func findProducer(ctx context.Context, s *command.Session, a *hangingFlags) (p producerJSON, err error) {
	partitions, err := resolvePartitions(ctx, s, fmt.Sprintf("%s:%d", a.topic, a.partition))
	if err != nil {
		return p, err
	}
	producers, err := readProducers(ctx, s, partitions)
	if err != nil {
		return p, err
	}
	for _, p := range producers {
		if p.Start != nil && (*p.Start == a.start || p.ProducerID == a.producerID) {
			return p, nil
		}
	}
	selected := fmt.Sprintf("starts at offset %d", a.start)
	if a.start < 0 {
		selected = fmt.Sprintf("belongs to producer %d", a.producerID)
	}
	return p, fmt.Errorf("no open transaction in %s %s; `leat txn describe --topic %s` shows the open ones", partitions[0], selected, a.topic)
}

// ownerOf returns the coordinator's description of p's open transaction. It returns nil if no coordinator knows about
// the transaction in p's partition, which means that the transaction is hanging.
func ownerOf(ctx context.Context, s *command.Session, p producerJSON) (*kadm.DescribedTransaction, error) {
	listed, err := client.Admin(s.Client).ListTransactions(ctx, []int64{p.ProducerID}, nil)
	if err != nil || len(listed) == 0 {
		return nil, err
	}
	described, err := client.Admin(s.Client).DescribeTransactions(ctx, listed.TransactionalIDs()...)
	for _, d := range described {
		if d.Err == nil && d.ProducerID == p.ProducerID && d.Topics.Lookup(p.Topic, p.Partition) {
			return &d, nil
		}
	}
	return nil, err
}
