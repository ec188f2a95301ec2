// Package personal makes personal data erasable even though events are immutable. Each person's data is encrypted
// with a separate key, and erasing the person deletes the key. This technique is known as crypto-shredding.
//
//	type Opened struct{ Owner personal.Data[string] }
//
//	owner, err := vault.Seal(ctx, "customer-17", "Ada Lovelace") // in the handler, before the command is sent
//	name, err := vault.Open(ctx, account.Owner)                  // in the handler that shows it
//	err = vault.Erase(ctx, "customer-17")                        // from now on, Open returns ErrErased
//
// Topologies pass [Data] along without decrypting it, so topics, changelogs, stores, dead letters and the console
// only see ciphertext. The keys exist in one topic and in the memory of open vaults. Anyone who can read that topic
// can decrypt the data.
//
// The person's ID is not encrypted, so don't use a name or an email address. The ciphertext also reveals a value's
// length, rounded up to a multiple of 32 bytes, and which of a person's values are equal. Erasure doesn't affect
// backups or mirrors of the vault's topic, or decrypted values that you have stored elsewhere. See
// docs/guides/erasure.md.
package personal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/follow"
	"github.com/leatlog/leat/stream/internal/entity/rescue"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
)

var (
	// ErrErased means that the person has been erased.
	ErrErased = entityinfo.ErrErased
	// ErrNoKey means that the vault can't decrypt a value even though the person has not been erased. Either the value
	// was modified or sealed by a different vault, or the vault's topic has lost records.
	ErrNoKey = errors.New("personal: the vault has no key for the value")
)

const (
	// leaseTime is how long a vault may use its cached keys before it must confirm that it hasn't missed an erasure.
	leaseTime = 10 * time.Second
	// retryPause is the initial backoff after a failed background write. writeTimeout limits each attempt.
	retryPause   = time.Second
	writeTimeout = 30 * time.Second
)

// Option configures [OpenVault].
type Option func(*Vault)

// EraseWithin sets how soon after [Vault.Erase] the brokers must remove the key from the topic's files. At least one
// vault must be open during that time. The default is 24 hours, and the minimum is one second. By default, brokers
// only look for topics to compact every 15 seconds (log.cleaner.backoff.ms), so they can't reliably meet a deadline
// shorter than a few minutes.
//
// A Leat broker's journal can retain a copy for longer, until the journal is overwritten or the broker shuts down
// cleanly.
func EraseWithin(d time.Duration) Option {
	return func(v *Vault) { v.schedule = vaulttopic.Schedule(d) }
}

// Vault encrypts, decrypts and erases personal data. All processes that open the same topic share its keys. Each
// Vault caches all keys in memory, at a few hundred bytes per person. A Vault is safe for concurrent use.
//
// While the cluster is unreachable, methods block until their context is done. If the topic is lost, they return
// [stream.ErrTopicLost]. Keep the process running in that case, because [Export] needs the keys in its memory.
type Vault struct {
	name, app string
	schedule  vaulttopic.Schedule
	lease     time.Duration
	log       zerolog.Logger
	keys      *keys
	topic     *follow.Topic
	// listed lets the process's app report the topic's loss, and serve the keys to an export.
	listed *rescue.Vault
	// heartbeats coalesces concurrent lease renewals. renewed is when the current lease began.
	heartbeats *coalesce.Requests[struct{}]
	renewed    atomic.Pointer[time.Time]
	stop       func() // see background.Go
}

// OpenVault opens the vault whose keys are stored in topic, creating the topic if it is new. It fails if the topic's
// settings could lose keys or retain erased keys for too long. It loads all keys before returning, and ctx only
// applies to this initial work. Open one vault per process, and close it when you are done.
//
// OpenVault uses config's connection settings, StartTimeout, ReplicationFactor and Logger. If config.AppID is set,
// that app's savepoints will include the vault, and OpenVault won't recreate a vault that the app has used.
//
// On a Leat cluster, OpenVault protects the topic against deletion, or logs a warning if it may not.
func OpenVault(ctx context.Context, config stream.Config, topic string, options ...Option) (*Vault, error) {
	v := &Vault{name: topic, app: config.AppID, schedule: vaulttopic.Default, lease: leaseTime, keys: newKeys()}
	v.log = config.Logger.With().Str("vault", topic).Logger()
	for _, option := range options {
		option(v)
	}
	if d := time.Duration(v.schedule); d < time.Second {
		return nil, fmt.Errorf("personal: EraseWithin is %v: use at least one second", d)
	}
	var err error
	v.topic, err = follow.Open(ctx, follow.Config{Cluster: config, Name: topic, Schedule: v.schedule, Apply: v.keys.apply})
	if err != nil {
		return nil, fmt.Errorf("personal: open the vault: %w", err)
	}
	cluster := rescue.Cluster{ID: v.topic.Cluster, Bootstrap: config.Bootstrap}
	v.listed = &rescue.Vault{Topic: topic, ID: v.topic.ID, App: config.AppID, Cluster: cluster, Check: v.topic.Check, Loss: v.topic.Loss, WriteCopy: v.writeCopy}
	v.listed.Register()
	v.heartbeats = coalesce.New(0, v.heartbeat)
	v.stop = func() {}
	if _, err := v.heartbeats.Fresh(ctx); err != nil {
		v.Close()
		return nil, fmt.Errorf("personal: open the vault: %w", err)
	}
	v.stop = background.Go(context.Background(), v.maintain)
	return v, nil
}

// Seal encodes value as JSON and encrypts it with the person's key. The first call for a person creates the key, and
// waits until all in-sync replicas have stored it. The same person and value always produce the same result, in any
// process, so requests can be retried safely.
//
// Seal returns [ErrErased] if the person has been erased, so a returning customer needs a new ID. It also fails if
// the value wouldn't survive a JSON round trip, such as a struct with unexported fields.
func (v *Vault) Seal[T any](ctx context.Context, person string, value T) (Data[T], error) {
	text, err := v.seal(ctx, person, &value)
	return Data[T]{text: text}, err
}

func (v *Vault) seal(ctx context.Context, person string, pointer any) (string, error) {
	if err := checkPerson(person); err != nil {
		return "", err
	}
	plain, err := encode(pointer)
	if err != nil {
		return "", err
	}
	s, err := v.secretOf(ctx, person)
	if errors.Is(err, ErrNoKey) {
		if err := v.topic.Append(ctx, newKeyRecord(person)); err != nil {
			return "", fmt.Errorf("personal: create a key: %w", err)
		}
		s, err = v.keys.of(person)
	}
	if err != nil {
		return "", err
	}
	return s.seal(person, plain)
}

// Open decrypts a value. It returns [ErrErased] if the person has been erased. The zero Data yields the zero T. Don't
// call Open in a topology, because the plaintext would be stored in places that erasure can't reach.
//
// Open fails if the value has a field that T lacks, because resealing the result would lose that field. To accept and
// preserve unknown fields, add this field to your struct:
//
//	Rest jsontext.Value `json:",embed"`
func (v *Vault) Open[T any](ctx context.Context, data Data[T]) (value T, err error) {
	if data.text == "" {
		return value, nil
	}
	if err := v.open(ctx, data.text, &value); err != nil {
		return *new(T), err
	}
	return value, nil
}

func (v *Vault) open(ctx context.Context, text string, value any) error {
	person, sealed, _ := split(text)
	s, err := v.secretOf(ctx, person)
	if errors.Is(err, ErrNoKey) { // another process may have just created the key
		if err := v.topic.Sync(ctx); err != nil {
			return fmt.Errorf("personal: look for a key: %w", err)
		}
		s, err = v.keys.of(person)
	}
	if errors.Is(err, ErrNoKey) {
		return v.noKey(person)
	} else if err != nil {
		return err
	}
	plain, err := s.open(person, sealed)
	if err != nil {
		return v.noKey(person)
	}
	return decode(person, plain, value)
}

func (v *Vault) noKey(person string) error {
	return fmt.Errorf("%w of person %q: check that it was sealed with topic %q of this cluster", ErrNoKey, person, v.name)
}

// Erase makes all of a person's data permanently unreadable. It takes effect in this vault before returning. Other
// vaults follow within milliseconds, or within 10 seconds if they are disconnected from the cluster. See
// [EraseWithin] for when the key is removed from the brokers' disks.
//
// It is fine to erase a person who has no key. If Erase fails, call it again.
func (v *Vault) Erase(ctx context.Context, person string) error {
	if err := checkPerson(person); err != nil {
		return err
	}
	err := v.topic.Append(ctx, flagRecord(entityinfo.VaultErased+person))
	if _, seen := v.keys.of(person); err == nil && !errors.Is(seen, ErrErased) {
		err = &catalog.Loss{Original: catalog.VaultIn(v.name), Damage: catalog.Replaced}
	}
	if err == nil {
		err = v.writeTombstones(ctx)
	}
	if err != nil {
		return fmt.Errorf("personal: erase person %q: %w", person, err)
	}
	return nil
}

// Close closes the connections and forgets the keys. All methods return an error afterwards. If the topic is lost, the
// keys stay in memory, so that the process's running app can still serve them to an export.
func (v *Vault) Close() {
	v.stop()
	v.heartbeats.Close()
	v.renewed.Store(nil)
	v.topic.Close()
	isLost := v.topic.Loss() != nil
	v.listed.Unregister(isLost)
	if !isLost {
		v.keys.forget()
	}
}

// writeCopy implements [rescue.Vault.WriteCopy].
func (v *Vault) writeCopy(w io.Writer) error {
	return v.keys.writeCopy(w, exportLine{
		Vault: v.name, LostID: v.topic.ID, CompleteAt: v.topic.CompleteAt(), EraseWithinMS: time.Duration(v.schedule).Milliseconds(),
	})
}

// secretOf returns a person's secret. It first renews an expired lease, so it never misses an erasure that is older
// than v.lease.
func (v *Vault) secretOf(ctx context.Context, person string) (secret, error) {
	if loss := v.topic.Loss(); loss != nil {
		return secret{}, fmt.Errorf("personal: %w", loss)
	}
	// Treat the lease as expired if either clock says so. The monotonic clock stops while a machine is suspended, and the
	// wall clock can be set back.
	if at := v.renewed.Load(); at == nil || time.Since(*at) > v.lease || time.Since(at.Round(0)) > v.lease {
		if _, err := v.heartbeats.Fresh(ctx); err != nil {
			return secret{}, fmt.Errorf("personal: the vault cannot find out whether the person has been erased: %w", err)
		}
	}
	return v.keys.of(person)
}

// heartbeat renews the lease by writing a record. A read wouldn't be enough, because a broker on our side of a
// network partition could serve stale data.
func (v *Vault) heartbeat(ctx context.Context) (struct{}, error) {
	began := time.Now()
	err := v.topic.Append(ctx, flagRecord(entityinfo.VaultHeartbeat+v.app))
	if err == nil {
		v.renewed.Store(&began)
	}
	return struct{}{}, err
}

func (v *Vault) writeTombstones(ctx context.Context) error {
	if tombstones := v.keys.tombstones(); len(tombstones) > 0 {
		return v.topic.Append(ctx, tombstones...)
	}
	return nil
}

// maintain writes heartbeats and missing tombstones until ctx is done, so that the brokers remove erased keys on
// schedule.
func (v *Vault) maintain(ctx context.Context) {
	due := time.NewTicker(v.schedule.Heartbeat())
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-due.C:
			v.insist(ctx, func(ctx context.Context) error {
				_, err := v.heartbeats.Fresh(ctx)
				return err
			})
		case <-v.keys.found:
			// Usually the process that erases writes the tombstones itself, so give it a moment.
			pause.For(ctx, min(retryPause, v.schedule.Heartbeat()))
			v.insist(ctx, v.writeTombstones)
		}
	}
}

// insist repeats a write until it succeeds or ctx ends.
func (v *Vault) insist(ctx context.Context, write func(context.Context) error) {
	for failures := 1; ctx.Err() == nil; failures++ {
		attempt, cancel := context.WithTimeout(ctx, writeTimeout)
		err := write(attempt)
		cancel()
		if err == nil || ctx.Err() != nil {
			return
		}
		v.log.Warn().Err(err).Msg("could not write to the vault's topic; erased keys will stay on the brokers' disks until a retry succeeds")
		pause.For(ctx, pause.Backoff{First: retryPause, Longest: time.Minute}.After(failures))
	}
}
