package peers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
)

// broker is a cluster with one node.
type broker struct {
	*process
	address     string
	client      *client.Client
	topicConfig map[string]string
}

// startBroker returns a broker of the system of the trial. fsync applies to Leat.
func (t *trial) startBroker(ctx context.Context, fsync bool) (_ *broker, err error) {
	switch {
	case t.system == leat && fsync:
		return t.startLeat(ctx)
	case t.system == leat:
		return t.startLeat(ctx, "flush=os")
	case t.kafka == nil || t.kafka.err() != nil:
		if t.kafka, err = t.startKafka(ctx); err != nil {
			return nil, err
		}
		t.cold = true
	}
	b := *t.kafka
	t.jvms = append(t.jvms, b.process)
	if t.system == syncedKafka {
		b.topicConfig = map[string]string{"flush.messages": "1"}
	}
	return &b, nil
}

func (t *trial) startLeat(ctx context.Context, settings ...string) (*broker, error) {
	args := []string{"broker", "--listen", "127.0.0.1:0", "--admin=", "--data-dir", filepath.Join(t.scope.dir, "broker")}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	p, err := t.scope.start(slices.Concat(t.child, args)...)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, p.kill)()
	ready, err := bufio.NewReader(p.out).ReadString('\n')
	if err != nil {
		p.kill()
		return nil, p.err()
	}
	return connect(ctx, &t.scope, p, regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(ready))
}

// kafkaProperties are Kafka's defaults, except that the kernel sizes the socket buffers, as it does for Leat, and that
// deleted topics disappear at once.
const kafkaProperties = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[2]s
log.dirs=%[3]s
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=50
`

// kafkaOptions are those of kafka-server-start.sh.
const kafkaOptions = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 " +
	"-XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15"

func (b *bench) startKafka(ctx context.Context) (*broker, error) {
	addresses, err := freeAddresses(2)
	if err != nil {
		return nil, err
	}
	s := &b.kafkaScope
	file := s.dir + ".properties"
	properties := fmt.Appendf(nil, kafkaProperties, addresses[0], addresses[1], filepath.Join(s.dir, "data"))
	if err := errors.Join(s.reset(), os.WriteFile(file, properties, 0o600)); err != nil {
		return nil, err
	}
	if _, err := output(ctx, "", b.java(".", quickJVM, "kafka.tools.StorageTool", "format", "-t", "cGVlcnMtcGVlcnMtcGVlcg", "-c", file)...); err != nil {
		return nil, err
	}
	p, err := s.start(b.java(".", kafkaOptions, "kafka.Kafka", file)...)
	if err != nil {
		return nil, err
	}
	return connect(ctx, s, p, addresses[0])
}

// connect waits until a broker serves clients.
func connect(ctx context.Context, s *scope, p *process, address string) (*broker, error) {
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	if err != nil {
		return nil, err
	}
	s.onReset(c.Close)
	return &broker{process: p, address: address, client: c}, retry(ctx, func() error {
		brokers, err := c.Brokers(ctx)
		if err == nil && len(brokers) == 0 {
			err = errors.New("the broker has not registered")
		}
		return err
	}, p)
}
