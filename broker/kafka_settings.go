package broker

import (
	"maps"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// A team that migrates from Apache Kafka brings a server.properties file, often with dozens of thread pool and buffer
// settings that don't apply to Leat. The broker should start with that file. But it must not accept
// ssl.cipher.suites, say, and then offer every cipher. So each Kafka 4.4 setting falls into one of three groups:
//
//   - Supported. These settings are listed in settings.go.
//   - Safe to ignore. At startup, the broker logs that the setting has no effect, and why.
//   - Unsafe to ignore, such as a policy that wouldn't be enforced. The broker rejects the setting, unless its value
//     matches what Leat does anyway.
//
// Any other name is an error. Kafka ignores unknown names, which hides typos. TestEverySettingOfKafka checks these
// tables against Kafka's list of settings.

// ignoredSetting is a group of Kafka's settings that have no effect for the same reason.
type ignoredSetting struct {
	reason string
	names  string // separated by white space; * stands for any text
}

// ignoredSettings lists the Kafka settings that are accepted but have no effect. It is searched in order, for names
// that are neither Leat settings nor in unsupportedSettings.
var ignoredSettings = []ignoredSetting{
	{"Leat has no share groups", `group.share.* share.coordinator.* share.fetch.purgatory.purge.interval.requests errors.deadletterqueue.*`},
	{"Leat has no streams groups: Kafka Streams needs group.protocol=classic", `group.streams.*`},
	{"Leat has no tiered storage", `remote.log.* remote.fetch.max.wait.ms remote.list.offsets.request.timeout.ms
		follower.fetch.last.tiered.offset.enable rlmm.config.* rsm.config.*`},
	{"Leat has no delegation tokens", `delegation.token.*`},
	{"Leat has no Kerberos", `sasl.kerberos.*`},
	{"Leat has no thread pools", `num.network.threads num.io.threads num.recovery.threads.per.data.dir background.threads
		group.coordinator.threads group.coordinator.background.threads group.consumer.assignor.offload.enable`},
	{"waiting requests are limited by their memory, see queued.max.request.bytes", `queued.max.requests *.purgatory.purge.interval.requests`},
	{"the operating system sizes socket buffers and queues", `socket.send.buffer.bytes socket.receive.buffer.bytes
		socket.listen.backlog.size replica.socket.receive.buffer.bytes`},
	{"one goroutine compacts logs, with buffers of a fixed size", `log.cleaner.threads log.cleaner.io.buffer.size log.cleaner.io.buffer.load.factor`},
	{"a follower has one fetcher per leader, with fixed buffer sizes and timeouts", `num.replica.fetchers replica.fetch.backoff.ms replica.fetch.max.bytes
		replica.fetch.min.bytes replica.fetch.response.max.bytes replica.fetch.wait.max.ms replica.socket.timeout.ms replication.quota.window.*`},
	{"the flush setting controls syncing, and checkpoints have fixed intervals", `log.flush.scheduler.interval.ms
		log.flush.offset.checkpoint.interval.ms log.flush.start.offset.checkpoint.interval.ms`},
	{"a node has one directory, log.dirs, which also contains the metadata", `metadata.log.dir alter.log.dirs.replication.quota.window.*
		num.replica.alter.log.dirs.threads log.dir.failure.timeout.ms`},
	{"the metadata log's sizes and snapshot intervals are fixed", `metadata.log.* metadata.max.* internal.metadata.*`},
	{"controllers find each other by gossip: use gossip.join and bootstrap.expect", `controller.quorum.voters controller.quorum.bootstrap.servers`},
	{"quorum timeouts are derived from controller.quorum.tick.ms", `controller.quorum.append.linger.ms controller.quorum.election.*
		controller.quorum.fetch.* controller.quorum.request.timeout.ms controller.quorum.retry.backoff.ms`},
	{"nodes connect to each other at inter.node.listener, with a key or certificates of their own", `inter.broker.listener.name
		security.inter.broker.protocol sasl.mechanism.inter.broker.protocol sasl.mechanism.controller.protocol early.start.listeners
		ssl.endpoint.identification.algorithm`},
	{"requests between nodes have fixed timeouts", `request.timeout.ms controller.socket.timeout.ms socket.connection.setup.timeout.*
		add.partitions.to.txn.retry.backoff.*`},
	{"a node waits for its cluster without a time limit", `initial.broker.registration.timeout.ms server.max.startup.time.ms`},
	{"a broker that stops always hands over its partitions", `controlled.shutdown.*`},
	{"coordinators use fixed buffer sizes and timeouts, and no compression", `group.coordinator.append.linger.ms
		group.coordinator.cached.buffer.max.bytes offsets.commit.timeout.ms offsets.commit.required.acks offsets.load.buffer.size
		offsets.topic.compression.codec transaction.state.log.load.buffer.size`},
	{"the internal topics are created with segments of 100 MiB: change segment.bytes of the topic", `offsets.topic.segment.bytes
		transaction.state.log.segment.bytes`},
	{"groups can always use the classic and the consumer protocol", `group.coordinator.rebalance.protocols`},
	{"assignments are computed immediately, or within a second for groups of 100 or more", `group.consumer.assignment.interval.ms
		group.consumer.min.assignment.interval.ms group.consumer.max.assignment.interval.ms`},
	{"the broker schedules this work itself", `transaction.abort.timed.out.transaction.cleanup.interval.ms
		producer.id.expiration.check.interval.ms unclean.leader.election.interval.ms log.initial.task.delay.ms group.consumer.regex.refresh.interval.ms`},
	{"the broker always verifies that a partition belongs to the transaction", `transaction.partition.verification.enable`},
	{"DescribeTopicPartitions returns at most 2,000 partitions at a time", `max.request.partition.size.limit`},
	{"use max.connections for the whole broker, and the quota connection_creation_rate for addresses", `max.connection.creation.rate
		listener.name.*.max.connections`},
	{"admin.listener serves Prometheus metrics at /metrics", `metric.reporters kafka.metrics.* metrics.num.samples
		metrics.recording.level metrics.sample.window.ms telemetry.max.bytes controller.performance.* auto.include.jmx.reporter`},
	{"key stores and trust stores are PEM files without a password", `ssl.keystore.password ssl.truststore.password ssl.key.password`},
	{"Leat uses Go's TLS implementation: choose versions with ssl.enabled.protocols", `ssl.protocol ssl.provider security.providers ssl.keymanager.algorithm
		ssl.trustmanager.algorithm ssl.secure.random.implementation`},
	{"the broker reloads its key store after any change", `ssl.allow.dn.changes ssl.allow.san.changes`},
	{"the broker always checks the issuer and the audience of a token, and does not use its scope", `sasl.oauthbearer.allow.unverified.*
		sasl.oauthbearer.scope.claim.name`},
	{"signing keys are reloaded every sasl.oauthbearer.jwks.endpoint.refresh.ms, and for an unknown key", `sasl.oauthbearer.jwks.endpoint.retry.*`},
	{"a broker does not log in to other brokers with SASL", `sasl.jaas.config sasl.login.* sasl.client.callback.handler.class
		sasl.oauthbearer.assertion.* sasl.oauthbearer.client.credentials.* sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.scope
		sasl.oauthbearer.token.endpoint.url`},
	{"providers work only in a configuration file, and have no parameters", `config.providers config.providers.*`},
	{"Leat serves only released versions", `unstable.api.versions.enable unstable.feature.versions.enable`},
	{"removed in Kafka 4", `zookeeper.* inter.broker.protocol.version log.message.format.version log.message.downconversion.enable
		broker.id.generation.enable reserved.broker.max.id password.encoder.*`},
}

// unsupportedSetting is a group of Kafka's settings that ask for something that Leat cannot do.
type unsupportedSetting struct {
	names  string
	advice string // what is missing, and what to do
	// harmless lists the values that are accepted because they match what Leat does anyway. The empty value is always
	// accepted.
	harmless []string
}

const oauthClasses = "org.apache.kafka.common.security.oauthbearer."

var unsupportedSettings = []unsupportedSetting{
	{"create.topic.policy.class.name alter.config.policy.class.name",
		"Leat cannot run Java classes, so the policy would not be enforced: remove the setting, and restrict changes with ACLs", nil},
	{"client.quota.callback.class",
		"Leat cannot run Java classes: remove the setting, and use `leat quota set`", nil},
	{"principal.builder.class",
		"Leat cannot run Java classes, so ACLs would apply to the wrong users: use ssl.principal.mapping.rules",
		[]string{"org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"}},
	{"sasl.server.callback.handler.class sasl.oauthbearer.jwt.validator.class",
		"Leat cannot run Java classes, so logins would be checked differently: use SCRAM users or sasl.oauthbearer.jwks.endpoint.url",
		[]string{oauthClasses + "OAuthBearerValidatorCallbackHandler", oauthClasses + "DefaultJwtValidator", oauthClasses + "BrokerJwtValidator"}},
	{"ssl.engine.factory.class",
		"Leat cannot run Java classes: remove the setting", []string{"org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"}},
	{"ssl.cipher.suites",
		"Leat offers Go's cipher suites, which cannot be restricted: remove the setting, and consider ssl.enabled.protocols=TLSv1.3", nil},
	{"ssl.keystore.key ssl.keystore.certificate.chain ssl.truststore.certificates",
		"Leat reads keys and certificates only from files: use ssl.keystore.location and ssl.truststore.location", nil},
	{"remote.log.storage.system.enable",
		"Leat has no tiered storage: remove the setting, and size the disks for the full retention period", []string{"false"}},
	{"transaction.two.phase.commit.enable",
		"Leat has no transactions with an external coordinator (KIP-939): remove the setting", []string{"false"}},
	{"cordoned.log.dirs",
		"Leat reads it only from the metadata: run `leat config set broker ID cordoned.log.dirs='*'`", nil},
}

// kafkaValues translates values that have a special meaning in Kafka, such as -1, to Leat's equivalents. An empty
// result keeps the default.
var kafkaValues = map[[2]string]string{
	{"broker.id", "-1"}:                "",
	{"queued.max.request.bytes", "-1"}: "",
	{"replica.selector.class", ""}:     "org.apache.kafka.common.replica.LeaderSelector",
	{"connections.max.idle.ms", "-1"}:  strconv.FormatInt(math.MaxInt64, 10),
}

// matches reports whether a name is among names, which may have wildcards.
func matches(names, name string) bool {
	return slices.ContainsFunc(strings.Fields(names), func(pattern string) bool {
		ok, _ := path.Match(pattern, name) // the patterns are valid
		return ok
	})
}

// ignoredValue is a setting that was given and has no effect.
type ignoredValue struct{ value, reason string }

// setForeign ignores or rejects a setting that Leat doesn't support. fullName includes the listener prefix, if any.
func (c *Config) setForeign(fullName, name, value string) error {
	shown := value
	if isSecret(name) {
		shown = hidden
	}
	if name == "sasl.jaas.config" && strings.Contains(value, "user_") {
		return invalid(fullName, shown, "Leat does not read passwords from JAAS: put the users into sasl.initial.users.file, or create them with `leat user`")
	}
	for _, s := range unsupportedSettings {
		switch {
		case !matches(s.names, name):
		case value == "" || slices.ContainsFunc(s.harmless, func(h string) bool { return strings.EqualFold(h, value) }):
			return nil
		default:
			return invalid(fullName, shown, s.advice)
		}
	}
	for _, s := range ignoredSettings {
		if matches(s.names, name) || matches(s.names, fullName) {
			c.ignored = with(c.ignored, fullName, ignoredValue{shown, s.reason})
			return nil
		}
	}
	if strings.HasPrefix(name, "ssl.") || strings.HasPrefix(name, "sasl.") || name != fullName {
		shown = hidden // hide the value, in case the name is a mistyped secret setting
	}
	return invalid(fullName, shown, "unknown setting: see docs/reference/configuration.md")
}

// isSecret reports whether the value of a setting may be a password or a key.
func isSecret(name string) bool {
	return matches("*password* *passphrase* *secret* *key* *jaas* rlmm.* rsm.*", name)
}

// checkNodeProtocol rejects a Kafka configuration that asks for encryption between brokers, if this node would join
// its cluster unencrypted.
func (c *Config) checkNodeProtocol() error {
	name := "security.inter.broker.protocol"
	protocol := c.ignored[name].value
	if listener, ok := c.ignored["inter.broker.listener.name"]; ok {
		name = "inter.broker.listener.name"
		protocol = c.protocolOf(strings.ToUpper(listener.value))
	}
	if c.Gossip == "" || c.tuning.NodeKeyStore != "" || !strings.HasSuffix(strings.ToUpper(protocol), "SSL") {
		return nil
	}
	return invalid(name, c.ignored[name].value,
		"records would travel between nodes without encryption: create certificates with `leat cert init`, and set inter.node.ssl.keystore.location")
}

// warnAboutIgnoredSettings logs one line for each reason why settings have no effect.
func (b *Broker) warnAboutIgnoredSettings() {
	byReason := map[string][]string{}
	for name, s := range b.cfg.ignored {
		byReason[s.reason] = append(byReason[s.reason], name)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		slices.Sort(byReason[reason])
		b.logger.Warn().Msgf("setting without effect: %s: %s", strings.Join(byReason[reason], ", "), reason)
	}
}
