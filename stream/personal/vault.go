// Package personal makes personal data erasable, although events are never changed. The data is encrypted with a key for each person,
// and erasing the person deletes the key. This is also known as crypto-shredding.
//
//	type Opened struct{ Owner personal.Data[string] }
//
//	owner, err := vault.Seal(ctx, "customer-17", "Ada Lovelace") // in the handler, before the command is sent
//	name, err := vault.Open(ctx, account.Owner)                  // in the handler that shows it
//	err = vault.Erase(ctx, "customer-17")                        // from now on, Open returns ErrErased
//
// Topologies only pass a [Data] on, so topics, changelogs, stores, dead letters and the console have only its ciphertext. The keys are
// in one topic and in the memory of the open vaults. Whoever can read that topic can read the data.
//
// The id of the person is not encrypted, so do not use a name or an email address. The ciphertext also shows the length of a value,
// rounded up to 32 bytes, and which values of one person are equal. Erasure does not reach backups and mirrors of the topic with the
// keys, or values that a program has opened and stored elsewhere. See docs/guides/erasure.md.
package personal

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/coalesce"
	"github.com/leatlog/leat/stream/internal/follow"
	"github.com/leatlog/leat/stream/internal/pause"
)

var (
	// ErrErased means that the person has been erased.
	ErrErased = entityinfo.ErrErased
	// ErrNoKey means that the person has not been erased, but the vault has no key that fits a value. The value comes from another
	// vault or was changed, or the topic of the vault has lost records.
	ErrNoKey = errors.New("personal: the vault has no key for the value")
)

const (
	// leaseTime is the time for which a vault uses its keys without a proof that it has seen all erasures.
	leaseTime = 10 * time.Second
	// retryPause is the time after which a failed write in the background is repeated, and writeTimeout limits such a write.
	retryPause   = time.Second
	writeTimeout = 30 * time.Second
)

// Option is an option of [OpenVault].
type Option func(*Vault)

// EraseWithin sets the time after [Vault.Erase] within which the brokers remove the key from the files of the topic. At least one
// vault must be open during that time. The default is 24 hours, and the minimum is one second. Brokers look for topics to compact
// every 15 seconds by default (log.cleaner.backoff.ms), so they cannot keep a time below a few minutes.
//
// The journal of a Leat broker can keep a copy for longer, until it is overwritten or the broker is stopped cleanly.
func EraseWithin(d time.Duration) Option { return func(v *Vault) { v.schedule = schedule(d) } }

// Vault encrypts, decrypts and erases personal data. All processes that open a vault with the same topic share its keys. Each one
// keeps all of them in memory, which takes a few hundred bytes for a person. A Vault is safe for concurrent use.
//
// While the cluster does not answer, the methods wait until their context ends.
type Vault struct {
	name, app string
	schedule  schedule
	lease     time.Duration
	log       zerolog.Logger
	keys      *keys
	topic     *follow.Topic
	// heartbeats renew the lease, which begins at renewed.
	heartbeats *coalesce.Requests[struct{}]
	renewed    atomic.Pointer[time.Time]
	stop       context.CancelFunc
	done       sync.WaitGroup
}

// OpenVault returns a vault that keeps its keys in a topic, which it creates if necessary. It fails if the settings of the topic
// could lose keys, or keep erased ones for too long. It reads all keys before it returns, and afterwards ctx has no effect. Open one vault
// in each process, and close it at the end.
//
// It uses only the settings of the connection, StartTimeout, ReplicationFactor and Logger of config. If that has an AppID, the
// savepoints of this app include the vault.
func OpenVault(ctx context.Context, config stream.Config, topic string, options ...Option) (*Vault, error) {
	v := &Vault{name: topic, app: config.AppID, schedule: defaultSchedule, lease: leaseTime, log: config.Logger.With().Str("vault", topic).Logger(), keys: newKeys()}
	for _, option := range options {
		option(v)
	}
	if d := time.Duration(v.schedule); d < time.Second {
		return nil, fmt.Errorf("personal: EraseWithin is %v: use at least one second", d)
	}
	var err error
	v.topic, err = follow.Open(ctx, follow.Config{
		Cluster: config, Name: topic, Settings: v.schedule.settings(), Apply: v.keys.apply,
		Check: func(found map[string]client.ConfigEntry) error { return v.schedule.check(topic, found) },
	})
	if err != nil {
		return nil, fmt.Errorf("personal: open the vault: %w", err)
	}
	v.heartbeats = coalesce.New(0, v.heartbeat)
	background, stop := context.WithCancel(context.Background())
	v.stop = stop
	if _, err := v.heartbeats.Fresh(ctx); err != nil {
		v.Close()
		return nil, fmt.Errorf("personal: open the vault: %w", err)
	}
	v.done.Go(func() { v.maintain(background) })
	return v, nil
}

// Seal encrypts the JSON of a value with the key of a person. The first call for a person creates the key, and returns when all
// in-sync replicas have it. The same person and value always give the same result, in every process, so a request can be repeated.
//
// It returns [ErrErased] if the person has been erased. A person who comes back needs a new id. It refuses a value that would not come
// back from JSON, such as a struct with unexported fields.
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

// Open decrypts a value. It returns [ErrErased] if its person has been erased, and the zero T for the zero Data. Do not call it in a
// topology: the result would be stored where erasure does not reach it.
//
// It refuses a value with a field that T lacks, because sealing the result again would lose that field. A struct can accept any
// further fields, and keep them, with a field such as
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
	if errors.Is(err, ErrNoKey) { // another process may have created it a moment ago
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

// Erase makes all data of a person unreadable, for ever. When it returns, this vault no longer opens it. Other vaults follow within
// milliseconds, or after at most 10 seconds if they are cut off from the cluster. See [EraseWithin] for the disks of the brokers.
//
// The person need not have a key. After an error, call Erase again.
func (v *Vault) Erase(ctx context.Context, person string) error {
	if err := checkPerson(person); err != nil {
		return err
	}
	err := v.topic.Append(ctx, flagRecord(erasedPrefix+person))
	if _, seen := v.keys.of(person); err == nil && !errors.Is(seen, ErrErased) {
		err = fmt.Errorf("topic %q was deleted and created again: restart the program", v.name)
	}
	if err == nil {
		err = v.writeTombstones(ctx)
	}
	if err != nil {
		return fmt.Errorf("personal: erase person %q: %w", person, err)
	}
	return nil
}

// Close closes the connections and forgets the keys. All methods return an error afterwards.
func (v *Vault) Close() {
	v.stop()
	v.done.Wait()
	v.heartbeats.Close()
	v.renewed.Store(nil)
	v.topic.Close()
	v.keys.forget()
}

// secretOf returns the secret of a person. It knows about all erasures that are older than the lease.
func (v *Vault) secretOf(ctx context.Context, person string) (secret, error) {
	// The monotonic clock stops while a machine is suspended, and the wall clock can be set back. So both must agree.
	if at := v.renewed.Load(); at == nil || time.Since(*at) > v.lease || time.Since(at.Round(0)) > v.lease {
		if _, err := v.heartbeats.Fresh(ctx); err != nil {
			return secret{}, fmt.Errorf("personal: the vault cannot find out whether the person has been erased: %w", err)
		}
	}
	return v.keys.of(person)
}

// heartbeat renews the lease. It writes a record, because a broker that is cut off together with this process would still answer a read.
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

// maintain writes what the brokers need to remove erased keys from their disks, until ctx ends.
func (v *Vault) maintain(ctx context.Context) {
	due := time.NewTicker(v.schedule.heartbeat())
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
			pause.For(ctx, min(retryPause, v.schedule.heartbeat()))
			v.insist(ctx, v.writeTombstones)
		}
	}
}

// insist repeats a write until it succeeds or ctx ends.
func (v *Vault) insist(ctx context.Context, write func(context.Context) error) {
	for wait := retryPause; ctx.Err() == nil; wait = min(2*wait, time.Minute) {
		attempt, cancel := context.WithTimeout(ctx, writeTimeout)
		err := write(attempt)
		cancel()
		if err == nil || ctx.Err() != nil {
			return
		}
		v.log.Warn().Err(err).Msg("writing to the topic of the vault failed and is repeated; until then, erased keys stay on the disks of the brokers")
		pause.For(ctx, wait)
	}
}
