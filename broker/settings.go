package broker

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/tool/brokerops"
)

const (
	maxPartitions = 100_000 // limit of settings with a number of partitions
	maxVoters     = 15      // more than seven only make the quorum slower
)

// settings returns the table of settings for c. [Config.Set], DescribeConfigs,
// docs/reference/configuration.md, the defaults and the checks use it. A setting has the name that Kafka
// gives it, if there is one. metadata.TopicKeys is a separate table of topic configurations, whose
// defaults can also be set.
func (c *Config) settings() []setting {
	return slices.Concat(c.nodeSettings(), c.brokerSettings(), c.listenerSettings())
}

// nodeSettings returns the rows about the identity, the addresses and the security of the node.
func (c *Config) nodeSettings() []setting {
	cluster := &c.tuning.Cluster
	return []setting{
		{"log.dirs", &c.DataDir, nil, directory, "Directory of all files of the broker. Only one is possible."},
		{"log.dir", &c.DataDir, nil, directory, "Another name of log.dirs."},
		{"node.id", &c.NodeID, nil, atLeast(1), "Id of the node in its cluster. By default, it is the id in the data directory. For a new directory, the cluster assigns one."},
		{"broker.id", &c.NodeID, nil, atLeast(1), "Another name of node.id."},
		{"process.roles", &c.Roles, []string{BrokerRole, ControllerRole}, oneOf(BrokerRole, ControllerRole), "Roles of the node. Brokers store partitions, controllers vote on metadata."},
		{"broker.rack", &c.Rack, nil, upToBytes(200), "Rack or availability zone of the node."},
		{"replica.selector.class", &c.tuning.RackAware, false, oneOf("org.apache.kafka.common.replica.LeaderSelector", "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
			"Replica that consumers read from: the leader, or an in-sync replica in the rack of the consumer (client.rack) if there is one."},

		{"listeners", &c.Listen, "127.0.0.1:9092", listener, "Addresses that clients connect to. NAME is PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL or a name in listener.security.protocol.map. Port 0 chooses a free port."},
		{"advertised.listeners", &c.Advertise, nil, listener, "Address that the broker tells the clients of each listener to connect to. By default, it is the address that the broker listens on. Required if that is all interfaces (0.0.0.0 or ::)."},
		{"listener.security.protocol.map", &c.tuning.ListenerProtocols, nil, rule{form: "NAME:PROTOCOL", accepts: isProtocolMapping}, "Protocols of listeners that are not named after theirs."},
		{"controller.listener.names", &c.controllerListeners, nil, upToBytes(100), "Names of the controller listeners in a configuration of Kafka. The node does not open them, because controllers use inter.node.listener."},
		{"admin.listener", &c.Admin, nil, address, "Address of the HTTP endpoints /healthz, /readyz and /metrics, and of the web console of leat broker. If it is empty, there are none."},
		{"admin.security.protocol", &c.tuning.AdminProtocol, nil, oneOf(protocols...), "Encryption and login of admin.listener. By default, they are those of the first listener. /healthz and /readyz need no login."},
		{"admin.allowed.hosts", &c.tuning.AdminHosts, nil, upToBytes(255), "Host names under which admin.listener can be reached, besides its own, localhost and the advertised ones. IP addresses are always allowed."},

		{"sasl.initial.users.file", &c.tuning.SASL.InitialUsers, nil, upToBytes(4096), "File with lines of name=password. The broker creates these users at its start if the cluster has none."},
		{"login.max.connections", &c.tuning.Login.Connections, 512, atLeast(1), "Maximum number of connections whose TLS handshake or login is not complete. Further ones wait. Hosts share the places equally."},
		{"login.timeout.ms", &c.tuning.Login.Timeout, 10 * time.Second, atLeast(1), "Time in which a connection must complete its TLS handshake and its login."},
		{"login.max.cpu.percent", &c.tuning.Login.CPUPercent, 50, between(1, 100), "Share of all CPUs that TLS handshakes and logins can use. Further ones wait."},
		{"connection.failed.authentication.delay.ms", &c.tuning.Login.FailureDelay, 100 * time.Millisecond, between(0, math.MaxInt32), "Time before a client learns that its login has failed."},

		{"gossip.listener", &c.Gossip, nil, address, "Address at which other nodes find this one, over UDP and TCP. By default, it is " + defaultGossip + " if gossip.join or bootstrap.expect is set. Otherwise no node can join."},
		{"gossip.join", &c.Join, nil, address, "Gossip addresses of other nodes. One that answers is enough."},
		{"gossip.encryption.key", &c.tuning.GossipKeys, nil, gossipKey, "Keys that the nodes of a cluster share. The first one encrypts gossip. Nodes that know none of them are refused. Without a key or a certificate, a node can listen for other nodes only on loopback addresses."},
		{"gossip.encryption.key.file", &c.tuning.GossipKeyFile, nil, upToBytes(4096), "File with the keys of gossip.encryption.key, one per line, as `leat cert gossip-key` writes it. The node follows changes of the file."},
		{"bootstrap.expect", &c.BootstrapExpect, 1, between(1, maxVoters), "Number of controllers that form a new cluster as soon as they have found each other. With 1 and gossip.join, the node joins an existing cluster. It has no effect on a node that is already in a cluster."},
		{"cluster.name", &c.ClusterName, "leat", upToBytes(255), "Name that separates clusters on one network. Nodes ignore gossip from clusters with another name."},
		{"inter.node.listener", &c.Internal, nil, address, "Address that other nodes connect to. By default, it is the host of listeners with a free port, which a restart keeps."},
		{"inter.node.advertised.listener", &cluster.Advertise, nil, address, "Address that other nodes are told instead of inter.node.listener, if they reach this one through a proxy or a forwarded port."},
		{"inter.node.ssl.keystore.location", &c.tuning.NodeKeyStore, nil, upToBytes(4096), "PEM file with the private key and the certificate of this node, whose subject must contain OU=leat-node. With it, gossip and all other traffic between nodes use mutual TLS. The node follows changes of the file."},
		{"inter.node.ssl.truststore.location", &c.tuning.NodeTrustStore, nil, upToBytes(4096), "PEM file with the authorities that sign the certificates of nodes. The node follows changes of the file."},
		{"controller.quorum.auto.join.enable", &c.tuning.AutoJoin, false, onOff, "Whether this controller becomes a voting member of the metadata quorum as soon as it has caught up. Otherwise a new node is an observer until you add it. A voter whose disk was replaced regains its vote either way."},
		{"rejoin.enable", &c.tuning.Rejoin, false, onOff, "Whether the node joins its cluster as a new member if its data directory is a backup or turns out to be outdated. It has no effect on other directories."},
		{"controller.quorum.tick.ms", &cluster.Tick, 50 * time.Millisecond, between(1, 10_000), "Time between two ticks of the metadata quorum. Controllers elect a new leader after ten ticks without one."},

		{"authorizer.class.name", &c.tuning.ACLs.Enable, false, authorizerClass, "Whether the node checks ACLs. If it is empty, every client may do everything."},
		{"super.users", &c.tuning.ACLs.SuperUsers, nil, principalList, "Principals that may do everything, whatever the ACLs say."},
		{"allow.everyone.if.no.acl.found", &c.tuning.ACLs.AllowEveryone, false, onOff, "Whether every client may use the resources that no ACL matches."},
		{"quota.window.num", &c.tuning.Quotas.Windows, 11, between(1, 10_000), "Number of windows for quotas of bytes, request time and connections. A client can use the quota of all windows but one at once."},
		{"quota.window.size.seconds", &c.tuning.Quotas.Window, time.Second, between(1, 86_400), "Length of a window for quotas of bytes, request time and connections."},
		{"controller.quota.window.num", &c.tuning.Quotas.MutationWindows, 11, between(1, 10_000), "Number of windows for controller_mutation_rate. A client can use the quota of all windows at once."},
		{"controller.quota.window.size.seconds", &c.tuning.Quotas.MutationWindow, time.Second, between(1, 86_400), "Length of a window for controller_mutation_rate."},
		{"audit.log.file", &c.tuning.AuditLog, nil, upToBytes(4096), "File to which the audit log is appended, as JSON lines. By default, it is part of the log of the broker."},
	}
}

// brokerSettings returns the rows about logs, groups, transactions and limits.
func (c *Config) brokerSettings() []setting {
	topics := &c.Topics
	groups := &c.tuning.Groups
	consumer := &c.tuning.Groups.Consumer
	transactions := &c.tuning.Transactions
	cleaner := &c.tuning.Cleaner
	verify := &c.tuning.Verify
	limits := &c.tuning.Limits
	cluster := &c.tuning.Cluster
	return []setting{
		{"flush", &c.Flush, string(FlushSync), oneOf(string(FlushSync), string(FlushInterval), string(FlushOS)),
			"When records are synced to disk: before they are acknowledged, every flush.interval.ms, or when the operating system does it. Only sync keeps acknowledged records when the machine crashes."},
		{"flush.interval.ms", &c.FlushInterval, time.Second, atLeast(1), "Time between two syncs with flush=interval."},
		{"disk.min.free.bytes", &c.tuning.MinFree, 64 << 20, atLeast(0), "Free disk space reserved for the metadata of the cluster, the offsets of groups and the ends of transactions. With less, the broker refuses records as if the disk were full."},
		{"disk.timeout.ms", &c.tuning.DiskTimeout, 15 * time.Second, atLeast(100), "Time after which a disk operation counts as hung. The node then hands its partitions over and fails its health check, until the operation returns."},

		{"auto.create.topics.enable", &topics.AutoCreate, true, onOff, "Whether a metadata request for an unknown topic creates it."},
		{"delete.topic.enable", &topics.allowDelete, true, onOff, "Whether topics can be deleted."},
		{"num.partitions", &topics.Partitions, 1, between(1, maxPartitions), "Number of partitions of topics created without one."},
		{"default.replication.factor", &topics.Replication, nil, atLeast(1), "Replication factor of topics created without one. By default, it is 3, or the number of brokers if there are fewer. Brokers that are down count too."},
		{"log.retention.check.interval.ms", &topics.retentionCheck, 5 * time.Minute, atLeast(1), "Time between two checks for segments to delete."},

		{"offsets.topic.num.partitions", &topics.offsetsPartitions, 50, between(1, maxPartitions), "Number of partitions of __consumer_offsets when it is created."},
		{"offsets.topic.replication.factor", &topics.offsetsReplication, nil, atLeast(1), "Replication factor of __consumer_offsets when it is created. By default, it is 3, or the number of brokers if there are fewer."},
		{"offsets.retention.minutes", &groups.OffsetsRetention, 7 * 24 * time.Hour, atLeast(1), "Time after which the offsets of a group without members are deleted."},
		{"offsets.retention.check.interval.ms", &groups.OffsetsCheck, 10 * time.Minute, atLeast(1), "Time between two checks for offsets to delete."},
		{"offset.metadata.max.bytes", &groups.OffsetMetadataBytes, 4096, atLeast(0), "Maximum size of the text that a client commits with an offset."},
		{"group.initial.rebalance.delay.ms", &groups.InitialRebalanceDelay, 3 * time.Second, between(0, math.MaxInt32), "Time that the first member of an empty group waits for more members."},
		{"group.min.session.timeout.ms", &groups.MinSession, 6 * time.Second, between(0, math.MaxInt32), "Minimum session timeout of group members."},
		{"group.max.session.timeout.ms", &groups.MaxSession, 30 * time.Minute, between(1, math.MaxInt32), "Maximum session timeout of group members."},
		{"group.max.size", &groups.MaxSize, 10_000, atLeast(1), "Maximum number of members of a group."},
		{"group.consumer.session.timeout.ms", &consumer.Session, 45 * time.Second, between(1, math.MaxInt32), "Time without a heartbeat after which a member is removed from its group (consumer protocol, KIP-848)."},
		{"group.consumer.heartbeat.interval.ms", &consumer.Heartbeat, 5 * time.Second, between(1, math.MaxInt32), "Time between two heartbeats of a group member (consumer protocol)."},
		{"group.consumer.min.session.timeout.ms", &consumer.MinSession, 45 * time.Second, between(1, math.MaxInt32), "Minimum of the configuration consumer.session.timeout.ms of a group."},
		{"group.consumer.max.session.timeout.ms", &consumer.MaxSession, time.Minute, between(1, math.MaxInt32), "Maximum of the configuration consumer.session.timeout.ms of a group."},
		{"group.consumer.min.heartbeat.interval.ms", &consumer.MinHeartbeat, 5 * time.Second, between(1, math.MaxInt32), "Minimum of the configuration consumer.heartbeat.interval.ms of a group."},
		{"group.consumer.max.heartbeat.interval.ms", &consumer.MaxHeartbeat, 15 * time.Second, between(1, math.MaxInt32), "Maximum of the configuration consumer.heartbeat.interval.ms of a group."},
		{"group.consumer.max.size", &consumer.MaxSize, 10_000, atLeast(1), "Maximum number of members of a group (consumer protocol)."},
		{"group.consumer.assignors", &consumer.Assignors, group.Assignors(), oneOf(group.Assignors()...), "Assignors that group members can choose (consumer protocol). The first one is the default."},
		{"group.consumer.migration.policy", &consumer.Migration, string(group.MigrateBoth), oneOf(migrationPolicies()...), "Direction in which groups with members can change between the classic and the consumer protocol."},

		{"transaction.state.log.num.partitions", &transactions.Partitions, 50, between(1, maxPartitions), "Number of partitions of __transaction_state when it is created."},
		{"transaction.state.log.replication.factor", &transactions.Replication, nil, atLeast(1), "Replication factor of __transaction_state when it is created. By default, it is 3, or the number of brokers if there are fewer."},
		{"transaction.state.log.min.isr", &transactions.MinISR, nil, atLeast(1), "Value of min.insync.replicas for __transaction_state when it is created. By default, it is the same as for other topics."},
		{"transaction.max.timeout.ms", &transactions.MaxTimeout, 15 * time.Minute, between(1, math.MaxInt32), "Maximum transaction timeout that a client can ask for."},
		{"transactional.id.expiration.ms", &transactions.Expiration, 7 * 24 * time.Hour, atLeast(1), "Time without use after which a transactional id is deleted."},
		{"transaction.remove.expired.transaction.cleanup.interval.ms", &transactions.ExpirationCheck, time.Hour, atLeast(1), "Time between two checks for transactional ids to delete."},
		{"producer.id.expiration.ms", &limits.ProducerIDExpiration, 24 * time.Hour, atLeast(1), "Time without use after which the state of an idempotent producer is deleted."},

		{"log.cleaner.enable", &cleaner.Enable, true, onOff, "Whether topics with cleanup.policy=compact are compacted."},
		{"log.cleaner.backoff.ms", &cleaner.Interval, 15 * time.Second, atLeast(0), "Time between two checks for logs to compact."},
		{"log.cleaner.dedupe.buffer.size", &cleaner.DedupeBytes, 128 << 20, between(1<<20, 1<<40), "Memory for the keys of a log that is being compacted, in bytes."},
		{"log.cleaner.io.max.bytes.per.second", &cleaner.BytesPerSecond, math.MaxFloat64, atLeast(1), "Most bytes per second that log compaction reads and writes. By default, there is no limit."},
		{"log.verify.enable", &verify.Enable, true, onOff, "Whether all logs are read from time to time to find damaged records."},
		{"log.verify.interval.ms", &verify.Interval, 7 * 24 * time.Hour, atLeast(1), "Time between two verifications of all logs. The first one begins a minute after the start."},
		{"log.verify.max.bytes.per.second", &verify.BytesPerSecond, 16 << 20, atLeast(1), "Most bytes per second that log verification reads."},

		{"socket.request.max.bytes", &limits.RequestBytes, 100 << 20, atLeast(1024), "Maximum size of a request."},
		{"socket.request.read.timeout.ms", &limits.RequestReadTimeout, time.Minute, atLeast(1), "Time in which a request must arrive completely. It also limits how long a request waits for memory."},
		{"queued.max.request.bytes", &limits.RequestMemory, 512 << 20, between(1<<20, 1<<40), "Memory for the requests and responses of all clients. When it runs short, the client that holds the most waits."},
		{"fetch.max.bytes", &limits.FetchBytes, 55 << 20, atLeast(1024), "Maximum size of a fetch response."},
		{"max.incremental.fetch.session.cache.slots", &limits.FetchSessions, 1000, atLeast(0), "Maximum number of incremental fetch sessions (KIP-227)."},
		{"max.connections", &limits.Connections, 50_000, atLeast(0), "Maximum number of client connections, but at most three quarters of the limit of open files. Beyond it, the address with the most connections gives way."},
		{"max.connections.per.ip", &limits.ConnectionsPerIP, math.MaxInt32, atLeast(0), "Maximum number of client connections from one IP address."},
		{"max.connections.per.ip.overrides", &limits.ConnectionOverrides, nil, connectionOverride, "Values of max.connections.per.ip for some addresses or host names. Names are resolved at the start and when a limit changes."},
		{"max.producer.ids", &limits.ProducerIDs, 1_000_000, atLeast(1), "Number of producer ids that a broker remembers, at about 200 bytes each. An id counts once for each partition that it writes to. Beyond it, the longest idle ones expire early."},
		{"max.transactional.ids", &limits.TransactionalIDs, 1_000_000, atLeast(1), "Number of transactional ids in the cluster, at about 400 bytes each. One client can have half of them. Beyond that, its longest idle ones expire early."},
		{"max.group.bytes", &limits.GroupBytes, 512 << 20, atLeast(1), "Memory for the groups, members and offsets on a broker when it leads all its partitions of __consumer_offsets. With fewer, it uses their part. One client can use half of it, which by default is enough for about 150,000 groups or 1.5 million offsets."},
		{"batch.validation.enable", &limits.ValidateBatches, true, onOff, "Whether the records in produced batches are decompressed and checked. Without it, a faulty producer can store batches that consumers cannot read."},
		{"connections.max.idle.ms", &limits.ConnectionIdle, 10 * time.Minute, atLeast(1), "Time without requests after which a connection is closed."},

		{"broker.heartbeat.interval.ms", &cluster.Heartbeat, 2 * time.Second, atLeast(1), "Time between two heartbeats of a broker to the controller."},
		{"broker.session.timeout.ms", &cluster.Session, 9 * time.Second, atLeast(1), "Time without a heartbeat after which a broker is fenced."},
		{"replica.lag.time.max.ms", &cluster.ReplicaLag, 30 * time.Second, atLeast(1), "Time that a follower may lag behind the leader before it is no longer in sync."},
		{"replica.high.watermark.checkpoint.interval.ms", &cluster.WatermarkCheckpoint, 5 * time.Second, atLeast(1), "Time between two checkpoints of the high watermarks. With them, a broker notices after a restart that its own log or that of the leader lacks committed records."},
		{"unclean.recovery.timeout.ms", &cluster.RecoveryTimeout, 20 * time.Second, atLeast(1), "Time that an election waits for absent replicas after all in-sync replicas have crashed. Then the most complete of the others leads, unless they have found damage or do not sync."},
		{"auto.leader.rebalance.enable", &cluster.LeaderRebalance, true, onOff, "Whether the controller moves leadership back to preferred leaders. The preferred leader of a partition is its first replica."},
		{"leader.imbalance.check.interval.seconds", &cluster.ImbalanceCheck, 5 * time.Minute, atLeast(1), "Time between two checks for partitions that their preferred leader does not lead."},
		{"leader.imbalance.per.broker.percentage", &cluster.ImbalancePercent, 10, between(0, 100), "Percentage of such partitions, of all that prefer a broker, above which leadership moves back to it."},
		{"auto.partition.rebalance.enable", &cluster.PartitionRebalance, false, onOff, "Whether the controller moves replicas when brokers store different numbers of them, for example after a broker was added."},
		{"partition.imbalance.check.interval.seconds", &cluster.PartitionCheck, time.Minute, atLeast(1), "Time between two checks for replicas to move."},
		{"partition.imbalance.per.broker.percentage", &cluster.PartitionPercent, 10, between(0, 100), "Difference between the numbers of replicas on brokers above which replicas are moved, as a percentage of the average."},
		{"partition.rebalance.max.concurrent", &cluster.PartitionMoves, 20, between(1, 10_000), "Maximum number of partitions whose replicas the controller moves at the same time, when it heals or rebalances by itself."},
		{"partition.rebalance.max.bytes.per.second", &cluster.PartitionMoveRate, 100 << 20, atLeast(1), "Most bytes per second that each broker copies when the controller heals or rebalances by itself."},
		{"auto.partition.heal.enable", &cluster.Heal, true, onOff, "Whether the controller recreates the replicas of a dead broker on the other brokers. It does nothing while several brokers are away."},
		{"partition.heal.timeout.ms", &cluster.HealTimeout, 15 * time.Minute, atLeast(1), "Time for which a broker must be away before the controller recreates its replicas."},
	}
}

func migrationPolicies() []string {
	var names []string
	for _, p := range group.MigrationPolicies() {
		names = append(names, string(p))
	}
	return names
}

// listSettings describes the settings of the broker, without the defaults of topic configurations.
func listSettings() []brokerops.Setting {
	var list []brokerops.Setting
	for _, s := range new(Config).settings() {
		list = append(list, brokerops.Setting{Name: s.name, Description: s.doc, Default: s.defaultText(), Allowed: s.allowed()})
	}
	return list
}

// describe returns the settings for DescribeConfigs, sorted by name.
func (c *Config) describe() []handler.BrokerSetting {
	var list []handler.BrokerSetting
	for _, s := range c.settings() {
		value, ok := s.value()
		if !ok {
			value = s.defaultText()
		}
		if s.rule.secret {
			value = ""
		}
		list = append(list, handler.BrokerSetting{Name: s.name, Value: value, Default: s.defaultText(), Doc: s.doc, Type: s.configType()})
	}
	for n, o := range c.overrides {
		if !slices.ContainsFunc(c.overrides[n+1:], func(later override) bool { return later.fullName() == o.fullName() }) {
			list = append(list, handler.BrokerSetting{Name: o.fullName(), Value: o.value, Doc: "Value of " + o.name + " for one listener.", Type: metadata.StringConfig})
		}
	}
	for _, k := range metadata.TopicKeys() {
		if len(k.Synonyms) == 0 {
			continue
		}
		value, ok := c.Topics.Defaults[k.Name]
		if !ok {
			value = k.Default
		}
		list = append(list, handler.BrokerSetting{Name: k.Synonyms[0].Name, Value: value, Default: k.Default, Doc: "Default of " + k.Name + " for topics. " + k.Doc, Type: k.Type})
	}
	for name, s := range c.ignored {
		if !slices.ContainsFunc(list, func(listed handler.BrokerSetting) bool { return listed.Name == name }) {
			list = append(list, handler.BrokerSetting{Name: name, Value: s.value, Doc: "It has no effect: " + s.reason + ".", Type: metadata.StringConfig})
		}
	}
	slices.SortFunc(list, func(a, b handler.BrokerSetting) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// defaultText returns the default in Kafka's notation.
func (s *setting) defaultText() string {
	if s.standard == nil {
		return ""
	}
	return s.format(reflect.ValueOf(s.standard).Convert(s.kind()))
}
