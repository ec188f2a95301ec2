package peers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
)

// broker is a cluster under test. process and address refer to its first node, bypassing any proxy.
type broker struct {
	*process
	address     string
	client      *client.Client
	topicConfig map[string]string
	nodes       []*process
	network     *network // nil without proxies
}

// startBrokers returns a cluster of the trial's system, without proxies. fsync applies only to Leat.
func (t *trial) startBrokers(ctx context.Context, nodes int, fsync bool) (_ *broker, err error) {
	switch {
	case t.system == leat && fsync:
		return t.startLeatCluster(ctx, nodes, nil)
	case t.system == leat:
		return t.startLeatCluster(ctx, nodes, nil, "flush=os")
	case t.kafka == nil || t.kafka.err() != nil || len(t.kafka.nodes) != nodes:
		t.kafka, err = t.startKafka(ctx, nodes, nil)
		if err != nil {
			return nil, err
		}
		t.cold = true
	}
	b := *t.kafka
	t.jvms = append(t.jvms, b.nodes...)
	if t.system == syncedKafka {
		b.topicConfig = map[string]string{"flush.messages": "1"}
	}
	return &b, nil
}

// startLeat starts one node without a proxy.
func (t *trial) startLeat(ctx context.Context, settings ...string) (*broker, error) {
	return t.startLeatCluster(ctx, 1, nil, settings...)
}

// startLeatCluster starts a Leat cluster whose traffic goes through n, unless n is nil.
func (t *trial) startLeatCluster(ctx context.Context, nodes int, n *network, settings ...string) (*broker, error) {
	ports, err := reserve(nodes, n)
	if err != nil {
		return nil, err
	}
	b := &broker{address: ports[0].listen, network: n}
	for i, port := range ports {
		data := filepath.Join(t.scope.dir, fmt.Sprint("broker-", i))
		args := []string{"broker", "--listen", port.listen, "--advertise", port.advertise, "--admin=", "--data-dir", data}
		all := settings
		if nodes > 1 {
			all = append([]string{
				"gossip.listener=" + port.control, "gossip.join=" + ports[(i+1)%nodes].control, fmt.Sprint("bootstrap.expect=", nodes),
				"inter.node.listener=" + port.internal, "inter.node.advertised.listener=" + port.advertiseInternal,
				fmt.Sprint("default.replication.factor=", nodes), "min.insync.replicas=2",
			}, settings...)
		}
		for _, setting := range all {
			args = append(args, "--set", setting)
		}
		p, err := t.scope.start(slices.Concat(t.child, args)...)
		if err != nil {
			return nil, err
		}
		b.nodes = append(b.nodes, p)
	}
	for _, p := range b.nodes {
		stop := context.AfterFunc(ctx, p.kill)
		_, err := bufio.NewReader(p.out).ReadString('\n') // the broker prints a line once it is ready
		stop()
		if err != nil {
			p.kill()
			return nil, p.err()
		}
	}
	return b, b.connect(ctx, &t.scope)
}

// nodePorts holds a node's addresses. Clients connect to advertise, which forwards to listen. Other nodes connect to
// advertiseInternal, which forwards to internal. control is used for gossip, or by Kafka's controllers.
type nodePorts struct{ listen, advertise, internal, advertiseInternal, control string }

func reserve(nodes int, n *network) (ports []nodePorts, err error) {
	free, err := freeAddresses(3 * nodes)
	for a := range slices.Chunk(free, 3) {
		port := nodePorts{a[0], a[0], a[1], a[1], a[2]}
		if n != nil && err == nil {
			port.advertise, err = n.proxy(port.listen, true)
		}
		if n != nil && nodes > 1 && err == nil {
			port.advertiseInternal, err = n.proxy(port.internal, false)
		}
		ports = append(ports, port)
	}
	return ports, err
}

// kafkaProperties departs from Kafka's defaults in three ways: the kernel sizes the socket buffers (as it does for
// Leat), deleted topics disappear immediately, and every node replicates every partition.
const kafkaProperties = `process.roles=broker,controller
node.id=%[1]d
listeners=PLAINTEXT://%[2]s,CONTROLLER://%[4]s,INTERNAL://%[9]s
advertised.listeners=PLAINTEXT://%[3]s,INTERNAL://%[10]s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT
inter.broker.listener.name=INTERNAL
controller.listener.names=CONTROLLER
controller.quorum.voters=%[5]s
log.dirs=%[6]s
default.replication.factor=%[7]d
offsets.topic.replication.factor=%[7]d
transaction.state.log.replication.factor=%[7]d
min.insync.replicas=%[8]d
transaction.state.log.min.isr=%[8]d
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=50
`

// kafkaOptions are the JVM options from kafka-server-start.sh.
const kafkaOptions = "-Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 " +
	"-XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15"

// startKafka starts a Kafka cluster whose traffic goes through n, unless n is nil. Later trials reuse the cluster.
func (b *bench) startKafka(ctx context.Context, nodes int, n *network) (*broker, error) {
	s := &b.kafkaScope
	if err := errors.Join(s.reset(), os.MkdirAll(s.dir, 0o700)); err != nil {
		return nil, err
	}
	if n != nil {
		s.onReset(n.close)
	}
	ports, err := reserve(nodes, n)
	if err != nil {
		return nil, err
	}
	var voters []string
	for i, port := range ports {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, port.control))
	}
	cluster := &broker{address: ports[0].listen, network: n}
	for i, port := range ports {
		data := filepath.Join(s.dir, fmt.Sprint("data-", i))
		file := data + ".properties"
		properties := fmt.Appendf(nil, kafkaProperties, i+1, port.listen, port.advertise, port.control, strings.Join(voters, ","), data,
			nodes, min(nodes, 2), port.internal, port.advertiseInternal)
		if err := os.WriteFile(file, properties, 0o600); err != nil {
			return nil, err
		}
		format := b.java(".", quickJVM, "kafka.tools.StorageTool", "format", "-t", "cGVlcnMtcGVlcnMtcGVlcg", "-c", file)
		if _, err := output(ctx, "", format...); err != nil {
			return nil, err
		}
		p, err := s.start(b.java(".", kafkaOptions, "kafka.Kafka", file)...)
		if err != nil {
			return nil, err
		}
		cluster.nodes = append(cluster.nodes, p)
	}
	return cluster, cluster.connect(ctx, s)
}

// connect waits until all nodes serve clients.
func (b *broker) connect(ctx context.Context, s *scope) (err error) {
	b.client, err = client.New(client.Config{Bootstrap: []string{b.address}, ClientID: generatorID})
	if err != nil {
		return err
	}
	b.process = b.nodes[0]
	s.onReset(b.client.Close)
	return retry(ctx, func() error {
		brokers, err := b.client.Brokers(ctx)
		if err == nil && (len(brokers) < len(b.nodes) || slices.ContainsFunc(brokers, func(b client.BrokerInfo) bool { return b.Fenced })) {
			err = errors.New("a broker has not registered")
		}
		return err
	}, b.nodes...)
}

// leaders returns the partitions of a topic by the advertised address of their leader.
func (b *broker) leaders(ctx context.Context, topic string) (map[string][]int32, error) {
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	response, err := request.RequestWith(ctx, b.client)
	if err != nil {
		return nil, err
	}
	leaders := map[string][]int32{}
	for _, p := range response.Topics[0].Partitions {
		i := slices.IndexFunc(response.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == p.Leader })
		if i < 0 {
			return nil, fmt.Errorf("partition %d of topic %q has no leader", p.Partition, topic)
		}
		address := fmt.Sprintf("%s:%d", response.Brokers[i].Host, response.Brokers[i].Port)
		leaders[address] = append(leaders[address], p.Partition)
	}
	return leaders, kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
