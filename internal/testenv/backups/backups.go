// Package backups lets a test back up a broker to a directory, and replace it with a restored one.
package backups

import (
	"testing"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/testenv/await"
)

// To returns the option that makes a broker back up to a directory ten times a second.
func To(dir string) brokertest.Option {
	return brokertest.Configure(func(c *broker.Config) {
		c.Backup.URL = dir
		c.Backup.Interval = 100 * time.Millisecond
	})
}

// Await waits until a cluster's backup has everything that was acknowledged before the call, and returns a time that
// restores it.
func Await(t testing.TB, address string) (newest time.Time) {
	t.Helper()
	began := time.Now()
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	brokers, err := c.Brokers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	await.True(t, "the backup catches up", func() bool {
		report, err := logcheck.Ask(t.Context(), c.Broker(brokers[0].ID), logcheck.Show)
		if err == nil && report.Health != nil && report.Health.Backup != nil {
			newest = report.Health.Backup.Newest
		}
		return newest.After(began)
	})
	return newest
}

// Restore kills a broker that backs up to dir. It starts a new broker at the same address, which has the data of an
// earlier time in memory.
func Restore(t testing.TB, lost *brokertest.Broker, dir string, at time.Time, options ...brokertest.Option) *brokertest.Broker {
	t.Helper()
	lost.Kill()
	restoring := brokertest.Configure(func(c *broker.Config) {
		c.Listen = lost.Listening()
		c.Restore.URL = dir
		c.Restore.Time = at.Format(time.RFC3339Nano)
	})
	return brokertest.Start(t, append([]brokertest.Option{brokertest.InMemoryDisk(), restoring}, options...)...)
}
