package brokertest_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/kafka/properties"
)

// bystanderEnv makes the test binary run as the bystander of an attack. Its value is a client.properties file.
const bystanderEnv = "LEAT_CHILD_BYSTANDER"

// newHonestClient returns a client for a client.properties file.
func newHonestClient(file string) (*kgo.Client, error) {
	c, err := properties.Load(file)
	if err != nil {
		return nil, err
	}
	opts := []kgo.Opt{kgo.SeedBrokers(c.Bootstrap...), kgo.DialTLSConfig(c.TLS), kgo.ProducerLinger(0), kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond })}
	if c.SASL != nil {
		opts = append(opts, kgo.SASL(c.SASL))
	}
	return kgo.NewClient(opts...)
}

// runBystander is a well-behaved client that writes and reads the topic "bystander". It works from one line of its standard
// input to the next, and then prints its longest round trip in nanoseconds. The last round trip begins after the second line.
func runBystander(file string) error {
	client, err := newHonestClient(file)
	if err != nil {
		return err
	}
	client.AddConsumeTopics("bystander")
	for lines := questions(); ; {
		<-lines
		var took []time.Duration
		for last := false; !last; time.Sleep(20 * time.Millisecond) {
			select {
			case <-lines:
				last = true
			default:
			}
			began := time.Now()
			if err := roundTrip(client); err != nil {
				return err
			}
			took = append(took, time.Since(began))
		}
		fmt.Println(slices.Max(took).Nanoseconds())
	}
}

// roundTrip writes a record and reads it. The record is large enough to need the budgets and a buffer for decompression.
func roundTrip(client *kgo.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	value := make([]byte, 40<<10)
	rand.Read(value[:20<<10])
	written, err := client.ProduceSync(ctx, &kgo.Record{Topic: "bystander", Value: value}).First()
	for err == nil {
		fetches := client.PollFetches(ctx)
		if slices.ContainsFunc(fetches.Records(), func(r *kgo.Record) bool { return r.Offset == written.Offset }) {
			return nil
		}
		err = fetches.Err()
	}
	return err
}

// questions has a value for each line of the standard input. It ends the process when the test has ended.
func questions() <-chan struct{} {
	asked := make(chan struct{})
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			asked <- struct{}{}
		}
		os.Exit(1)
	}()
	return asked
}
