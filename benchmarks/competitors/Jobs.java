import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.KeyValueStore;
import org.apache.kafka.streams.state.RocksDBConfigSetter;
import org.rocksdb.BlockBasedTableConfig;
import org.rocksdb.LRUCache;
import org.rocksdb.Options;
import org.rocksdb.WriteBufferManager;

/** Runs the jobs of the comparison with Kafka Streams, and the Java producer. ../peers/child.go describes the commands that it reads. */
public class Jobs {
    private static final Duration MINUTE = Duration.ofMinutes(1);
    private static final Serde<String> TEXT = Serdes.String();
    private static final Serde<Event> EVENTS = Serdes.serdeFrom((topic, e) -> e.toJson(), (topic, json) -> Event.fromJson(json));

    public static void main(String[] args) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        KafkaStreams streams = null;
        KafkaProducer<byte[], byte[]> producer = null;
        AutoCloseable running = null;
        for (String line; (line = lines.readLine()) != null; ) {
            String[] words = line.split("\t");
            long reply = 0;
            switch (words[0]) {
                case "start" -> running = streams = start(topology(words[1]), settings(words[1], words[2], words[3], words[4]));
                case "tasks" -> reply = streams.state() != KafkaStreams.State.RUNNING ? 0
                    : streams.metadataForLocalThreads().stream().mapToInt(t -> t.activeTasks().size()).sum();
                case "connect" -> running = producer =
                    new KafkaProducer<>(Map.of("bootstrap.servers", words[1]), new ByteArraySerializer(), new ByteArraySerializer());
                case "produce" -> reply = produce(producer, words[1], Integer.parseInt(words[2]), Long.parseLong(words[3]));
                case "stop" -> running.close();
            }
            System.out.println(reply);
        }
        System.exit(0);
    }

    private static Topology topology(String job) {
        var builder = new StreamsBuilder();
        if (job.equals("profiles-join-limited")) {
            var profiles = Consumed.with(TEXT, Serdes.ByteArray());
            builder.stream("events", profiles)
                .join(builder.stream("payments", profiles), (left, right) -> Arrays.equals(left, right) ? left : new byte[8],
                    JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(1)), StreamJoined.with(TEXT, Serdes.ByteArray(), Serdes.ByteArray()))
                .to("out", Produced.with(TEXT, Serdes.ByteArray()));
            return builder.build();
        }
        if (job.startsWith("profiles")) {
            // With so many keys, the record cache would only cost time.
            var store = Materialized.<String, byte[], KeyValueStore<Bytes, byte[]>>as("profiles").withCachingDisabled();
            builder.stream("events", Consumed.with(TEXT, Serdes.ByteArray())).groupByKey()
                .reduce((old, next) -> ByteBuffer.wrap(next.clone()).putLong(visits(old) + 1).array(), store)
                .toStream().filter((user, profile) -> visits(profile) > 1).to("out");
            return builder.build();
        }
        KStream<String, Event> events = builder.stream("events", Consumed.with(TEXT, EVENTS));
        var summaries = Produced.with(TEXT, Serdes.ByteArray());
        var numbers = Grouped.with(TEXT, Serdes.Long());
        switch (job) {
            case "filter" -> events.filter((user, e) -> !e.type.equals("view"))
                .mapValues(e -> new Event.Summary(e.id, e.page, e.amount).toJson()).to("out", summaries);
            // Only the key goes through the repartition topic. Behind it, the fastest partition decides which records are late.
            // Without a long grace, Kafka Streams would drop records of the others.
            case "windows" -> events.map((user, e) -> KeyValue.pair(e.page, "")).groupByKey(Grouped.with("by-page", TEXT, TEXT))
                .windowedBy(TimeWindows.ofSizeAndGrace(MINUTE, Duration.ofHours(1))).count(Materialized.as("views")).toStream()
                .to("out", Produced.with(WindowedSerdes.timeWindowedSerdeFrom(String.class, MINUTE.toMillis()), Serdes.Long()));
            case "join" -> events.join(builder.stream("payments", Consumed.with(TEXT, EVENTS)),
                    (e, payment) -> new Event.Summary(e.id, e.page, payment.amount).toJson(),
                    JoinWindows.ofTimeDifferenceAndGrace(MINUTE, MINUTE), StreamJoined.with(TEXT, EVENTS, EVENTS))
                .to("out", summaries);
            case "sessions" -> events.mapValues(e -> e.amount).groupByKey(numbers)
                .windowedBy(SessionWindows.ofInactivityGapWithNoGrace(Duration.ofSeconds(30))).reduce(Long::sum, Materialized.as("sessions"))
                .toStream().to("out", Produced.with(WindowedSerdes.sessionWindowedSerdeFrom(String.class), Serdes.Long()));
            case "totals" -> events.mapValues(e -> e.amount).groupByKey(numbers).reduce(Long::sum, Materialized.as("totals"))
                .toStream().to("out", Produced.with(TEXT, Serdes.Long()));
            case "prices" -> events.selectKey((user, e) -> e.page).repartition(Repartitioned.with(TEXT, EVENTS).withName("by-page"))
                .leftJoin(builder.table("prices", Consumed.with(TEXT, Serdes.Long())),
                    (e, price) -> new Event.Summary(e.id, e.page, price == null ? 0 : price).toJson())
                .to("out", summaries);
            case "hops", "hops-10ms" -> events.selectKey((user, e) -> e.page).repartition(Repartitioned.with(TEXT, EVENTS).withName("by-page"))
                .selectKey((page, e) -> e.user).repartition(Repartitioned.with(TEXT, EVENTS).withName("by-user"))
                .to("out", Produced.with(TEXT, EVENTS));
            default -> throw new IllegalArgumentException("unknown job " + job);
        }
        return builder.build();
    }

    private static long visits(byte[] profile) { return ByteBuffer.wrap(profile).getLong(); }

    private static Properties settings(String job, String app, String broker, String dir) {
        var p = new Properties();
        p.put("application.id", app);
        p.put("bootstrap.servers", broker);
        p.put("state.dir", dir);
        // These match the defaults of Leat.
        p.put("processing.guarantee", "exactly_once_v2");
        p.put("commit.interval.ms", job.equals("hops-10ms") ? 10 : 100);
        p.put("num.stream.threads", Math.min(4, Runtime.getRuntime().availableProcessors()));
        p.put("consumer.session.timeout.ms", 10_000);
        p.put("max.task.idle.ms", job.equals("join") ? 100 : 0);
        // These are the usual advice for throughput and for quick restarts.
        p.put("statestore.cache.max.bytes", 64L << 20);
        p.put("rocksdb.config.setter", job.endsWith("-limited") ? SmallCache.class : LargeCache.class);
        p.put("producer.compression.type", "lz4");
        p.put("producer.batch.size", 256 << 10);
        p.put("consumer.max.partition.fetch.bytes", 4 << 20);
        p.put("restore.consumer.max.poll.records", 10_000);
        p.put("main.consumer.group.instance.id", Path.of(dir).getFileName().toString());
        // A consumer has one fetch at a time. While that waits for an empty repartition topic, the backlog is not fetched.
        p.put("main.consumer.fetch.max.wait.ms", 20);
        // A thread notices that a commit is due only between two polls.
        p.put("poll.ms", job.startsWith("hops") ? 5 : 100);
        // Otherwise a new process waits ten minutes for its tasks.
        p.put("acceptable.recovery.lag", Long.MAX_VALUE);
        if (job.startsWith("profiles")) {
            p.put("producer.transaction.timeout.ms", 120_000); // RocksDB can stall writes, and an abort would wipe the store
        }
        return p;
    }

    private static KafkaStreams start(Topology topology, Properties settings) {
        var streams = new KafkaStreams(topology, settings);
        streams.setUncaughtExceptionHandler(e -> {
            fail(e);
            return null;
        });
        streams.start();
        return streams;
    }

    private static void fail(Throwable e) {
        if (e != null) {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    /** Gives all stores one block cache of 2 GiB, and those with large state larger write buffers with a Bloom filter. */
    public static class LargeCache implements RocksDBConfigSetter {
        private static final LRUCache cache = new LRUCache(2L << 30);

        public void setConfig(String store, Options options, Map<String, Object> settings) {
            options.setTableFormatConfig(((BlockBasedTableConfig) options.tableFormatConfig()).setBlockCache(cache));
            if (store.equals("profiles")) {
                options.setWriteBufferSize(64L << 20);
                options.setMemtablePrefixBloomSizeRatio(0.02);
                options.setMemtableWholeKeyFiltering(true);
            }
        }

        public void close(String store, Options options) {}
    }

    /** Gives all stores 256 MiB for blocks and write buffers. Indexes and filters get extra memory, so that they are never evicted. */
    public static class SmallCache implements RocksDBConfigSetter {
        private static final LRUCache cache = new LRUCache(256L << 20);
        private static final WriteBufferManager buffers = new WriteBufferManager(128L << 20, cache);

        public void setConfig(String store, Options options, Map<String, Object> settings) {
            options.setTableFormatConfig(((BlockBasedTableConfig) options.tableFormatConfig()).setBlockCache(cache));
            options.setWriteBufferManager(buffers);
            options.setMemtablePrefixBloomSizeRatio(0.02);
            options.setMemtableWholeKeyFiltering(true);
        }

        public void close(String store, Options options) {}
    }

    /** Sends records with random keys for some time, and returns their number when all are acknowledged. */
    private static long produce(KafkaProducer<byte[], byte[]> producer, String topic, int bytes, long millis) {
        var random = ThreadLocalRandom.current();
        byte[] value = new byte[bytes - Long.BYTES];
        random.nextBytes(value);
        long sent = 0, end = System.nanoTime() + millis * 1_000_000;
        do {
            byte[] key = ByteBuffer.allocate(Long.BYTES).putLong(random.nextLong()).array();
            producer.send(new ProducerRecord<>(topic, key, value), (metadata, e) -> fail(e));
        } while (++sent % 100 != 0 || System.nanoTime() < end);
        producer.flush();
        return sent;
    }
}
