package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/terminal"
	"github.com/leatlog/leat/internal/tool/command"
)

// truncatedLog represents a DATA-DIR/truncated/TIME/TOPIC-PARTITION directory, where a replica saved the batches that
// it had to truncate because its leader didn't have them.
type truncatedLog struct {
	dir       string
	partition client.Partition
	wholeLog  bool // the entire log was set aside, after a quorum recovery or --rejoin

	first, last int64 // the range of offsets in dir, inclusive
	// committed is the set of batches that belong to committed transactions, keyed by base offset.
	committed map[int64]bool
	// firstOutcome records, per producer, whether the first marker in the directory is a commit. The transaction that
	// this marker ends may have started before the truncation point.
	firstOutcome map[int64]bool
	// records counts the records that can be restored. aborted and undecided count the ones that are left out, because
	// their transaction was aborted or its marker isn't in the directory.
	records, aborted, undecided int64

	// heads holds the beginnings of committed transactions that the truncation cut in two. The cluster may since have
	// aborted these batches, so they are restored too. See findHeads.
	heads        []record.Batch
	headRecords  int64
	headsUnknown bool // the data directory has no replica to read the heads from
}

// openTruncated scans dir. It returns nil if dir isn't inside a "truncated" directory.
func openTruncated(dir string) (*truncatedLog, error) {
	dir, err := filepath.Abs(dir)
	if err != nil || filepath.Base(filepath.Dir(filepath.Dir(dir))) != "truncated" {
		return nil, err
	}
	topic, number, _ := strings.CutLast(filepath.Base(dir), "-")
	index, err := strconv.ParseInt(number, 10, 32)
	if topic == "" || err != nil {
		return nil, fmt.Errorf("%s is not a partition: name a directory such as leat-data/truncated/TIME/orders-0", dir)
	}
	t := &truncatedLog{dir: dir, partition: client.Partition{Topic: topic, Partition: int32(index)}, first: -1,
		committed: map[int64]bool{}, firstOutcome: map[int64]bool{}}
	_, err = os.Stat(filepath.Join(dir, "partition.metadata"))
	t.wholeLog = err == nil
	if err := t.count(); err != nil {
		return nil, err
	}
	if t.first < 0 {
		return nil, fmt.Errorf("%s has no valid records, so there is nothing to append: move it out of the data directory to end the alert", dir)
	}
	return t, t.findHeads()
}

// eachBatch calls visit for each valid batch in dir, in offset order. It loads one segment file into memory at a time.
func eachBatch(dir string, visit func(record.Batch) error) error {
	files, err := os.ReadDir(dir) // sorted by name, and therefore by offset
	for _, file := range files {
		if filepath.Ext(file.Name()) != ".log" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, file.Name()))
		for found := record.Find(data); found.Batch != nil && err == nil; found = record.Find(found.Rest) {
			err = visit(found.Batch)
		}
		if err != nil {
			return err
		}
	}
	return err
}

// count scans the directory to determine its offset range, record counts and transaction outcomes.
func (t *truncatedLog) count() error {
	type transaction struct {
		batches []int64
		records int64
	}
	open := map[int64]transaction{} // by producer
	return eachBatch(t.dir, func(b record.Batch) error {
		t.last = b.LastOffset()
		if t.first < 0 {
			t.first = b.BaseOffset()
		}
		txn := open[b.ProducerID()]
		count := int64(b.Count())
		switch {
		case !b.IsTransactional():
			t.records += count
		case !b.IsControl():
			open[b.ProducerID()] = transaction{append(txn.batches, b.BaseOffset()), txn.records + count}
			t.undecided += count
		default:
			return b.Iterate(func(marker *record.Record) error {
				delete(open, b.ProducerID())
				t.undecided -= txn.records
				if _, later := t.firstOutcome[b.ProducerID()]; !later {
					t.firstOutcome[b.ProducerID()] = string(marker.Key) == commitMarker
				}
				if string(marker.Key) != commitMarker {
					t.aborted += txn.records
					return nil
				}
				t.records += txn.records
				for _, base := range txn.batches {
					t.committed[base] = true
				}
				return nil
			})
		}
		return nil
	})
}

// commitMarker is the key of the marker that commits a transaction: version 0, type 1.
const commitMarker = "\x00\x00\x00\x01"

func (t *truncatedLog) describe(w io.Writer) {
	fmt.Fprintf(w, "truncated: %d records of %v, originally at offsets %d to %d\n", t.records, t.partition, t.first, t.last)
	if t.headRecords > 0 {
		fmt.Fprintf(w, "included: %d earlier records of transactions whose commit was truncated\n", t.headRecords)
	}
	if t.headsUnknown {
		fmt.Fprintln(w, "warning: the partition's replica isn't in this data directory. Transactions that began before these offsets may stay incomplete")
	}
	if t.aborted > 0 {
		fmt.Fprintf(w, "left out: %d records of aborted transactions\n", t.aborted)
	}
	if t.undecided > 0 {
		fmt.Fprintf(w, "left out: %d records of transactions that had not ended. `leat log dump` shows them\n", t.undecided)
	}
}

// eachRecord calls visit for each record that a read_committed consumer would have seen.
func (t *truncatedLog) eachRecord(visit func(*record.Record) error) error {
	for _, b := range t.heads {
		if err := b.Iterate(visit); err != nil {
			return err
		}
	}
	return eachBatch(t.dir, func(b record.Batch) error {
		if b.IsControl() || (b.IsTransactional() && !t.committed[b.BaseOffset()]) {
			return nil
		}
		return b.Iterate(visit)
	})
}

// endTransactions rewrites the truncated markers of transactions whose records are still in the log. No coordinator
// will end these transactions, so they would block read_committed consumers forever.
func (t *truncatedLog) endTransactions(ctx context.Context, s *command.Session) error {
	producers, err := readProducers(ctx, s, []client.Partition{t.partition})
	if err != nil {
		return err
	}
	for _, p := range producers {
		if p.Start == nil || *p.Start >= t.first {
			continue
		}
		owner, err := ownerOf(ctx, s, p)
		switch commit, known := t.firstOutcome[p.ProducerID]; {
		case err != nil:
			return err
		case owner != nil: // the producer's current transaction will end this one too, so do nothing
		case !known:
			return fmt.Errorf("the transaction at offset %d of %v hangs, and this directory does not contain its marker: first run the command on the other "+
				"brokers that have truncated records, or run `leat txn abort --topic %s --partition %d --start-offset %[1]d`", *p.Start, t.partition, p.Topic, p.Partition)
		default:
			if err := endTransaction(ctx, s, p, commit); err != nil {
				return err
			}
			fmt.Fprintf(s.Out, "ended the transaction at offset %d according to its truncated marker\n", *p.Start)
		}
	}
	return nil
}

// fingerprint identifies the content of a record.
type fingerprint [sha256.Size]byte

func fingerprintOf(r *record.Record) fingerprint {
	data := fmt.Appendf(nil, "%d %t %t %q %q", r.Timestamp, r.Key == nil, r.Value == nil, r.Key, r.Value)
	for _, h := range r.Headers {
		data = fmt.Appendf(data, " %q %q", h.Key, h.Value)
	}
	return sha256.Sum256(data)
}

// present counts how many copies of each truncated record the partition already contains. They may have been appended
// by an earlier run, on this broker or another one.
func (t *truncatedLog) present(ctx context.Context, s *command.Session) (map[fingerprint]int, error) {
	counts := map[fingerprint]int{}
	if err := t.eachRecord(func(r *record.Record) error { counts[fingerprintOf(r)] = 0; return nil }); err != nil {
		return nil, err
	}
	end, err := s.ListOffset(ctx, t.partition, client.LatestOffset)
	if err != nil {
		return nil, err
	}
	from := t.first
	if len(t.heads) > 0 {
		from = t.heads[0].BaseOffset()
	}
	if t.wholeLog {
		from = 0 // search everything: the partition may have been re-created with new offsets
	}
	return counts, s.ReadRange(ctx, t.partition, from, end, true, func(r *record.Record) error {
		key := fingerprintOf(r)
		if n, wanted := counts[key]; wanted {
			counts[key] = n + 1
		}
		return nil
	})
}

// checkPartitionExists returns an error with instructions if the partition no longer exists. A quorum recovery can
// lose a partition's metadata.
func (t *truncatedLog) checkPartitionExists(ctx context.Context, s *command.Session) error {
	partitions, err := s.Partitions(ctx, t.partition.Topic)
	switch {
	case errors.Is(err, client.ErrUnknownTopic):
		return fmt.Errorf("topic %q doesn't exist: create it with its previous number of partitions and settings, and run this command again", t.partition.Topic)
	case err == nil && int(t.partition.Partition) >= len(partitions):
		return fmt.Errorf("partition %v doesn't exist: add it with `leat topic add-partitions`, and run this command again", t.partition)
	}
	return err
}

// restore appends the records to their partition, and then moves the directory to "restored", which clears the alert.
func (t *truncatedLog) restore(ctx context.Context, s *command.Session, yes bool) error {
	if metadata.IsInternal(t.partition.Topic) {
		return fmt.Errorf("only the cluster can write to %s: read the records with `leat log dump`, check the groups or transactions that they name, and move the directory to a safe place", t.partition.Topic)
	}
	if err := t.checkPartitionExists(ctx, s); err != nil {
		return err
	}
	const consequence = "Consumers will receive these records after newer ones, and in a compacted topic they will replace newer values"
	if !yes && !terminal.Confirm(ctx, s.Cmd.InOrStdin(), s.Out, consequence+". Append them?") {
		return errors.New("nothing was changed: use --yes to append the records. " + consequence)
	}
	if err := t.endTransactions(ctx, s); err != nil {
		return err
	}
	present, err := t.present(ctx, s)
	if err != nil {
		return err
	}
	p, err := s.NewProducer(ctx, client.ProducerConfig{DeliveryTimeout: 3 * s.Timeout})
	if err != nil {
		return err
	}
	defer p.Close()
	to, err := p.Topic(ctx, t.partition.Topic)
	if err != nil {
		return err
	}
	err = t.eachRecord(func(r *record.Record) error {
		if key := fingerprintOf(r); present[key] > 0 {
			present[key]--
			return nil
		}
		return to.Append(t.partition.Partition, r.Timestamp, r.Key, r.Value, r.Headers)
	})
	if err = errors.Join(err, p.Flush(context.WithoutCancel(ctx))); err != nil {
		return fmt.Errorf("%w: run the command again to append the remaining records", err)
	}
	if n := t.records + t.headRecords - p.Acknowledged(); n > 0 {
		fmt.Fprintf(s.Out, "left out: %d records that the partition already has\n", n)
	}
	at := filepath.Dir(t.dir)
	restored := filepath.Join(filepath.Dir(filepath.Dir(at)), "restored", filepath.Base(at))
	if err = os.MkdirAll(filepath.Dir(restored), 0o700); err == nil {
		err = os.Rename(at, restored)
	}
	if err != nil {
		return fmt.Errorf("all records were appended, so delete %s: %w", at, err)
	}
	_, err = fmt.Fprintf(s.Out, "appended %d records to %v; the files are in %s\n", p.Acknowledged(), t.partition, restored)
	return err
}
