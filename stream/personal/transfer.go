package personal

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/entity/catalog"
	"github.com/leatlog/leat/internal/entity/entityinfo"
	"github.com/leatlog/leat/internal/health/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/lifecycle/offline"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/follow"
	"github.com/leatlog/leat/stream/internal/rescue"
)

func init() {
	rescue.ExportVault = func(ctx context.Context, config any, topic string, to io.Writer) (int64, error) {
		return Export(ctx, config.(stream.Config), topic, to)
	}
	rescue.ImportVault = func(ctx context.Context, config any, topic string, lines io.Reader) (int64, error) {
		return Import(ctx, config.(stream.Config), topic, lines)
	}
}

// Export writes a vault's keys and erasures as JSON lines, and returns the number of records. Package program offers the
// same function as --export-events. Erasure can't reach the result, so protect it, and delete it after the [Import].
//
// If the topic is lost, Export collects the keys from this process's open vaults, and from the running processes of the
// app config.AppID, using the credentials in config.Query. If a process doesn't answer, Export writes what it has found,
// and returns [stream.ErrIncompleteExport]. See docs/operations/lost-topics.md.
func Export(ctx context.Context, config stream.Config, topic string, to io.Writer) (records int64, err error) {
	return withTransfer(ctx, config, topic, func(t *transfer) (int64, error) { return t.export(ctx, to) })
}

// Import adds the result of [Export] to a vault, and returns the number of new records. If the vault's topic is lost,
// Import recreates it. Restart the processes that use the vault afterwards, and not before. Package program offers the
// same function as --import-events.
//
// The input may consist of several exports. A person stays erased if any export, the topic, or one of the app's running
// processes knows of the erasure. If all copies are older than the topic's loss, they may lack keys and erasures, so
// Import fails unless config.AcceptLostRecords is set.
func Import(ctx context.Context, config stream.Config, topic string, lines io.Reader) (added int64, err error) {
	return withTransfer(ctx, config, topic, func(t *transfer) (int64, error) { return t.importLines(ctx, lines) })
}

// transfer is an export or an import in progress.
type transfer struct {
	catalog.Original
	config stream.Config
	client *client.Client
	// last is the catalog's entry, and id is the topic ID in it, or "".
	last           catalog.Entry
	id             string
	exists, isLost bool
	// stored holds what the topic contains now.
	stored *keys
	copies copies
}

func withTransfer(ctx context.Context, config stream.Config, topic string, f func(*transfer) (int64, error)) (n int64, err error) {
	c, err := follow.Connect(config, topic)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	t := &transfer{Original: catalog.VaultIn(topic), config: config, client: c, stored: newKeys(), copies: copies{topic: topic}}
	if err = t.readCluster(ctx); err == nil {
		n, err = f(t)
	}
	if err != nil {
		err = fmt.Errorf("personal: vault %s: %w", topic, err)
	}
	return n, err
}

func (t *transfer) readCluster(ctx context.Context) (err error) {
	t.last, t.id, err = t.Recorded(ctx, t.client)
	if err != nil {
		return err
	}
	topics, err := t.client.Topics(ctx, t.Topic)
	if err != nil {
		return err
	}
	t.exists = topics[t.Topic] != nil
	if !t.exists {
		t.isLost = t.id != ""
		return nil
	}
	err = t.Probe(ctx, t.client, cmp.Or(t.id, plantopic.TopicID(topics[t.Topic].ID)))
	t.isLost = errors.Is(err, catalog.ErrLost)
	if err != nil && !t.isLost {
		return err
	}
	return offline.EachRecord(ctx, t.client, client.Partition{Topic: t.Topic}, 0, offline.ToEnd, func(r *plan.Record) error {
		err := t.stored.apply(r)
		if isReplacement := t.isLost && t.id != ""; err != nil && isReplacement {
			t.config.Logger.Warn().Str("topic", t.Topic).Int64("offset", r.Offset).Msg("leaving out a record that no vault has written")
			return nil
		}
		return err
	})
}

// askProcesses adds the copies of all vaults that have lost the topic. It returns an error if a process hasn't answered.
func (t *transfer) askProcesses(ctx context.Context) error {
	var local bytes.Buffer
	for _, v := range rescue.VaultsOf(t.config.AppID, t.config.Bootstrap, time.Now()) {
		if v.Topic == t.Topic && v.Check(ctx) != nil {
			if err := v.WriteCopy(&local); err != nil {
				return err
			}
		}
	}
	port := t.config.Query
	others := rescue.Processes{
		App: t.config.AppID, Client: t.client, Log: t.config.Logger,
		Credentials: status.Credentials{Token: port.Token, Files: certs.Files{KeyStore: port.KeyStore, TrustStore: port.TrustStore}},
	}
	return errors.Join(rescue.EachLine(&local, t.copies.addLine), others.EachLine(ctx, t.Topic, t.copies.addLine))
}

// hasCurrentCopy reports whether the topic is intact, or some copy has followed it until its loss.
func (t *transfer) hasCurrentCopy() bool { return !t.isLost || t.copies.header(t.id).LostID != "" }

func (t *transfer) export(ctx context.Context, to io.Writer) (int64, error) {
	unanswered := t.askProcesses(ctx)
	if !t.exists && len(t.copies.headers) == 0 {
		return 0, errors.Join(errors.New("the topic doesn't exist, and no running process has sent its keys"), unanswered)
	}
	merged, _, err := merge(t.copies.records, t.stored.records()) // the import will find any conflict with the topic
	if err != nil {
		return 0, err
	}
	w := bufio.NewWriter(to)
	if err := cmp.Or(merged.writeCopy(w, t.copies.header(t.id)), w.Flush()); err != nil {
		return 0, err
	}
	isIntact := t.exists && !t.isLost && len(t.copies.headers) == 0
	if unanswered != nil && !isIntact {
		err = fmt.Errorf("%w: %w: repeat the export on that machine, and join the files", rescue.ErrIncomplete, unanswered)
	} else if !t.hasCurrentCopy() {
		err = fmt.Errorf("%w, because the topic is lost and no running process has sent its keys: export from another app or a backup", rescue.ErrIncomplete)
	}
	return int64(len(merged.records())), err
}

func (t *transfer) importLines(ctx context.Context, lines io.Reader) (int64, error) {
	merged, err := t.check(ctx, lines)
	if err != nil {
		return 0, fmt.Errorf("nothing was imported: %w", err)
	}
	if t.isLost {
		t.stored = newKeys() // the topic will be replaced
	}
	added := merged.recordsMissingIn(t.stored)
	if err := t.write(ctx, added); err != nil {
		return 0, fmt.Errorf("the import is not complete: run it again: %w", err)
	}
	return int64(len(added)), nil
}

// check returns what the topic must contain after the import.
func (t *transfer) check(ctx context.Context, lines io.Reader) (*keys, error) {
	if err := rescue.EachLine(lines, t.copies.addLine); err != nil {
		return nil, fmt.Errorf("read the file: %w", err)
	}
	if len(t.copies.headers) == 0 && t.id == "" {
		return nil, errors.New("the file is empty, and the cluster knows no such vault")
	}
	if err := t.askProcesses(ctx); err != nil {
		t.config.Logger.Warn().Err(err).Msg("importing without asking every process for its latest keys and erasures")
	}
	// Open vaults use an intact topic's keys, so those must win. No vault has ever used a key from a replacement.
	first, second := t.stored.records(), t.copies.records
	if t.isLost {
		first, second = second, first
	}
	merged, conflicts, err := merge(first, second)
	if err != nil {
		return nil, err
	}
	if t.isLost {
		copied, _, err := merge(t.copies.records)
		if err != nil {
			return nil, err
		}
		if len(merged.recordsMissingIn(copied)) > 0 { // an interruption would lose them
			return nil, errors.New("the import must replace the topic, which has records that the file lacks: export again, and join the files")
		}
	}

	var risks error
	if !t.hasCurrentCopy() {
		risks = errors.New("all copies are older than the topic's loss, so later keys are missing, and you must repeat later erasures")
	}
	if len(conflicts) > 0 {
		risks = errors.Join(risks, fmt.Errorf("%d people, such as %.100q, have two different keys, so some of their data will be unreadable", len(conflicts), conflicts[0]))
	}
	if risks != nil && !t.config.AcceptLostRecords {
		return nil, fmt.Errorf("%w: if you have no better export, import with --accept-lost-records (Config.AcceptLostRecords)", risks)
	}
	if risks != nil {
		t.config.Logger.Warn().Err(risks).Strs("conflicts", conflicts).Msg("importing an incomplete vault")
	}
	return merged, nil
}

// write adds records to the topic, which it recreates if necessary. The catalog keeps new vaults from opening meanwhile,
// because they would create a second key for a person whose key is yet to come.
func (t *transfer) write(ctx context.Context, records []plan.Record) error {
	entries := catalog.Topic(t.Owner, cmp.Or(t.config.ReplicationFactor, -1))
	if _, err := offline.CreateTopic(ctx, t.client, entries); err != nil {
		return err
	}
	t.client.ExpectTopics()
	begun, err := catalog.Replace(ctx, t.client, t.Owner, t.last, catalog.Entry{Importing: true})
	if err != nil {
		return err
	}
	if t.isLost && t.exists {
		if err := offline.DeleteTopics(ctx, t.client, t.Topic); err != nil {
			return err
		}
	}
	within := cmp.Or(schedule(time.Duration(t.copies.header(t.id).EraseWithinMS)*time.Millisecond), defaultSchedule)
	topic := client.NewTopic{Name: t.Topic, Partitions: 1, Replication: entries.Replication, Config: within.settings()}
	if _, err := offline.CreateTopic(ctx, t.client, topic); err != nil {
		return err
	}
	if err := t.append(ctx, records); err != nil {
		return err
	}
	identity, err := t.Identify(ctx, t.client)
	if err != nil {
		return err
	}
	if _, err := catalog.Replace(ctx, t.client, t.Owner, begun, catalog.Entry{Identity: identity}); err != nil {
		return err
	}
	plantopic.Protect(ctx, t.client, t.config.Logger, t.Topic, entries.Name)
	return nil
}

func (t *transfer) append(ctx context.Context, records []plan.Record) error {
	w, err := offline.NewWriter(ctx, t.client, offline.WriterConfig{Codec: record.CodecNone})
	if err != nil {
		return err
	}
	defer w.Close()
	for _, r := range append(records, flagRecord(entityinfo.VaultHeartbeat+t.config.AppID)) { // tools recognize a vault by its heartbeats
		r.Timestamp = time.Now().UnixMilli()
		if err := w.Write(ctx, t.Topic, &r, r.Value, 0); err != nil {
			return err
		}
	}
	return w.Commit(ctx)
}
