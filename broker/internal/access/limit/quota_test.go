package limit

import (
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

var each = metadata.QuotaName{Default: true}

// meterFor returns a meter that allows an entity 100 bytes per second, and as many at once.
func meterFor(t *testing.T, e metadata.QuotaEntity, now *time.Time) (m *Meter, use func(user, clientID string, bytes int) time.Duration) {
	image, _, err := metadata.Empty().Apply(0, 0, []metadata.Change{&metadata.QuotaChange{QuotaEntity: e, Key: "producer_byte_rate", Value: new(100.0)}})
	if err != nil {
		t.Fatal(err)
	}
	m = NewMeter(MeterConfig{Quotas: image.Quotas, Now: func() time.Time { return *now }, Burst: [metadata.QuotaKinds]time.Duration{time.Second},
		Throttled: func(metadata.QuotaKind, metadata.QuotaEntity, time.Duration) {}})
	return m, func(user, clientID string, bytes int) time.Duration {
		account, _ := m.Account(metadata.ProduceQuota, "User:"+user, clientID)
		return account.Use(bytes)
	}
}

func TestWhichClientsShareAQuota(t *testing.T) {
	for e, want := range map[metadata.QuotaEntity][2]time.Duration{
		{User: each}: {time.Second, 0}, {ClientID: each}: {0, time.Second}, {User: each, ClientID: each}: {0, 0},
	} {
		now := time.Unix(1, 0)
		_, use := meterFor(t, e, &now)
		use("a", "x", 300)
		now = now.Add(time.Second)
		if got := [2]time.Duration{use("a", "y", 0), use("b", "x", 0)}; got != want {
			t.Errorf("%v: the same user and the same client id wait %v, want %v", e, got, want)
		}
		now = now.Add(time.Hour)
		if got := use("a", "x", 150); got != time.Second/2 {
			t.Errorf("%v: %v after a long pause", e, got)
		}
	}
}

func TestInventedClientIDsNeedBoundedMemory(t *testing.T) {
	now := time.Unix(1, 0)
	m, use := meterFor(t, metadata.QuotaEntity{User: each, ClientID: each}, &now)
	use("eve", "debtor", 10_000)
	var delay time.Duration
	for i := range maxBuckets + 100 {
		delay = use("eve", strconv.Itoa(i), 100)
	}
	if len(m.buckets) > maxBuckets+1 || delay < time.Minute {
		t.Errorf("%d buckets, and a new client id waits %v", len(m.buckets), delay)
	}
	now = now.Add(2 * time.Second)
	use("bob", "new", 1)
	if len(m.buckets) != 3 || use("eve", "debtor", 0) != 97*time.Second {
		t.Errorf("%d buckets after the flood, and the debt is %v", len(m.buckets), use("eve", "debtor", 0))
	}
}
