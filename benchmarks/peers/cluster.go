package peers

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
)

// cluster is a set of brokers. Their ids start at 1.
type cluster struct {
	nodes       []*process
	addresses   []string
	client      *client.Client // nil for the null server
	topicConfig map[string]string
}

// startBrokers returns a cluster of the system of t, and completes t with what depends on it.
func (b *bench) startBrokers(ctx context.Context, t *trial, nodes int, fsync bool) (c *cluster, err error) {
	switch t.System {
	case leat:
		t.Durability = "flush=os"
		if fsync {
			t.Durability = "flush=sync"
		}
		if c, err = b.startLeat(ctx, nodes, t.Durability); err != nil {
			return nil, err
		}
		t.profiled = c.nodes[0]
	case kafka:
		if b.kafka == nil || len(b.kafka.nodes) != nodes || b.kafka.nodes[0].err() != nil {
			t.cold = true
			if b.kafka, err = b.startKafka(ctx, nodes); err != nil {
				return nil, err
			}
		}
		c, t.Durability = new(*b.kafka), "no fsync"
		if fsync {
			c.topicConfig, t.Durability = map[string]string{"flush.messages": "1"}, "flush.messages=1"
		}
	default:
		return b.startNull(ctx, 0)
	}
	return c, nil
}

func (b *bench) startLeat(ctx context.Context, nodes int, settings ...string) (*cluster, error) {
	gossip, err := freeAddresses(nodes)
	if err != nil {
		return nil, err
	}
	c := &cluster{}
	for i := range nodes {
		id := strconv.Itoa(i + 1)
		args := []string{"broker", "--node-id", id, "--listen", "127.0.0.1:0", "--admin=", "--data-dir", filepath.Join(b.row.dir, "broker-"+id)}
		if nodes > 1 {
			args = append(args, "--bootstrap-expect", strconv.Itoa(nodes), "--gossip", gossip[i])
		}
		if i > 0 {
			args = append(args, "--join", gossip[0])
		}
		for _, setting := range settings {
			args = append(args, "--set", setting)
		}
		p, err := b.row.start(slices.Concat(b.leat, args)...)
		if err != nil {
			return nil, err
		}
		defer context.AfterFunc(ctx, p.kill)()
		c.nodes = append(c.nodes, p)
	}
	for _, p := range c.nodes {
		ready, err := bufio.NewReader(p.out).ReadString('\n')
		if err != nil {
			p.kill()
			return nil, p.err()
		}
		c.addresses = append(c.addresses, regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(ready))
	}
	return c, c.connect(ctx, b.row)
}

// kafkaProperties are Kafka's defaults, except that the kernel sizes the socket buffers, as it does for Leat, and that
// deleted topics disappear at once.
const kafkaProperties = `process.roles=broker,controller
node.id=%d
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
log.dirs=%s
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=50
`

// kafkaOptions are those of kafka-server-start.sh.
const kafkaOptions = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 " +
	"-XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15"

func (b *bench) startKafka(ctx context.Context, nodes int) (*cluster, error) {
	if err := b.jvms.reset(); err != nil {
		return nil, err
	}
	addresses, err := freeAddresses(2 * nodes)
	if err != nil {
		return nil, err
	}
	c, controllers := &cluster{addresses: addresses[:nodes]}, addresses[nodes:]
	var voters []string
	for i, address := range controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
	}
	for i := range nodes {
		dir := filepath.Join(b.jvms.dir, fmt.Sprint("kafka-", i+1))
		file := dir + ".properties"
		text := fmt.Appendf(nil, kafkaProperties, i+1, addresses[i], controllers[i], strings.Join(voters, ","), dir)
		if err := os.WriteFile(file, text, 0o600); err != nil {
			return nil, err
		}
		format := b.java("-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", "cGVlcnMtcGVlcnMtcGVlcg", "-c", file)
		if _, err := output(ctx, "", format...); err != nil {
			return nil, err
		}
		p, err := b.jvms.start(b.java(kafkaOptions, "kafka.Kafka", file)...)
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, p)
	}
	return c, c.connect(ctx, b.jvms)
}

// connect waits for all brokers.
func (c *cluster) connect(ctx context.Context, s *scope) (err error) {
	if c.client, err = client.New(client.Config{Bootstrap: c.addresses}); err != nil {
		return err
	}
	s.onReset(c.client.Close)
	return retry(ctx, func() error {
		brokers, err := c.client.Brokers(ctx)
		if err == nil && len(brokers) < len(c.nodes) {
			err = fmt.Errorf("only %d brokers have started", len(brokers))
		}
		return err
	}, c.nodes...)
}
