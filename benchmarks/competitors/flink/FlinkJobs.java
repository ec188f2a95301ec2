import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.atomic.LongAdder;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.api.java.tuple.Tuple3;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.reader.deserializer.KafkaRecordDeserializationSchema;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.windowing.WindowFunction;
import org.apache.flink.streaming.api.windowing.assigners.*;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Runs the jobs of the comparison with Flink in this process. ../../peers/child.go describes the commands that it reads. */
public class FlinkJobs {
    private static final Duration GAP = Duration.ofSeconds(30);
    private static final TypeInformation<Tuple2<String, Long>> NUMBERS = Types.TUPLE(Types.STRING, Types.LONG);
    private static final TypeInformation<Tuple3<Long, String, Long>> SUMMARIES = Types.TUPLE(Types.LONG, Types.STRING, Types.LONG);
    private static final TypeInformation<Tuple2<byte[], byte[]>> OUTPUT =
        Types.TUPLE(Types.PRIMITIVE_ARRAY(Types.BYTE), Types.PRIMITIVE_ARRAY(Types.BYTE));
    private static final LongAdder parsed = new LongAdder(), emitted = new LongAdder();
    private static final ObjectMapper MAPPER = new ObjectMapper();
    private static volatile boolean stopping;

    public static void main(String[] args) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        JobClient job = null;
        for (String line; (line = lines.readLine()) != null; ) {
            String[] words = line.split("\t");
            long reply = 0;
            switch (words[0]) {
                case "start" -> job = start(words[1], words[2], words[3], words[4]);
                case "records" -> reply = parsed.sum();
                case "results" -> reply = emitted.sum();
                case "stop" -> {
                    var ended = job.getJobExecutionResult().handle((result, e) -> 0);
                    stopping = true;
                    job.cancel();
                    ended.get();
                }
            }
            System.out.println(reply);
        }
        System.exit(0);
    }

    private static JobClient start(String job, String app, String broker, String dir) throws Exception {
        var settings = Configuration.fromMap(Map.of(
            "state.backend.type", "hashmap",
            "execution.checkpointing.interval", "1s",
            "execution.checkpointing.dir", Path.of(dir).toUri().toString(),
            "pipeline.object-reuse", "true",
            "pipeline.generic-types", "false", // fail instead of falling back to Kryo, which is slow
            "restart-strategy.type", "none"));
        if (job.startsWith("profiles")) {
            settings.addAll(LargeState.rocksDB(dir));
        }
        var env = StreamExecutionEnvironment.createLocalEnvironment(Math.min(4, Runtime.getRuntime().availableProcessors()), settings);
        var sink = KafkaSink.<Tuple2<byte[], byte[]>>builder().setBootstrapServers(broker)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix(app)
            .setProperty("transaction.timeout.ms", "600000").setProperty("compression.type", "lz4").setProperty("batch.size", "262144")
            .setRecordSerializer((result, context, time) -> {
                emitted.increment();
                return new ProducerRecord<>("out", result.f0, result.f1);
            }).build();
        results(job, new Topics(env, broker, app)).sinkTo(sink);

        stopping = false;
        parsed.reset();
        JobClient client = env.executeAsync(app);
        client.getJobExecutionResult().whenComplete((result, e) -> {
            if (e != null && !stopping) {
                e.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        return client;
    }

    /** Reads the input topics. */
    record Topics(StreamExecutionEnvironment env, String broker, String app) {
        <T> DataStream<T> read(String topic, Class<T> type) { return read(topic, new Parser<>(type)); }

        DataStream<Tuple2<String, byte[]>> readBytes(String topic) { return read(topic, new KeyAndValue()); }

        private <T> DataStream<T> read(String topic, KafkaRecordDeserializationSchema<T> parser) {
            var source = KafkaSource.<T>builder().setBootstrapServers(broker).setTopics(topic).setGroupId(app).setClientIdPrefix(topic)
                .setProperty("isolation.level", "read_committed").setProperty("max.partition.fetch.bytes", "4194304")
                .setDeserializer(parser).build();
            return env.fromSource(source, WatermarkStrategy.forMonotonousTimestamps(), topic);
        }
    }

    private static DataStream<Tuple2<byte[], byte[]>> results(String job, Topics topics) {
        if (job.startsWith("q")) {
            return Nexmark.query(job, topics)
                .map(r -> Tuple2.of(ByteBuffer.allocate(8).putLong(r.person != 0 ? r.person : r.auction).array(), r.toJson()), OUTPUT);
        }
        if (job.startsWith("profiles")) {
            return LargeState.results(job, topics).map(r -> Tuple2.of(r.f0.getBytes(UTF_8), r.f1), OUTPUT);
        }
        var events = topics.read("events", Event.class);
        return switch (job) {
            case "filter" -> events.filter(e -> !e.type.equals("view"))
                .map(e -> Tuple2.of(e.user.getBytes(UTF_8), new Event.Summary(e.id, e.page, e.amount).toJson()), OUTPUT);
            case "windows" -> sum(events.map(e -> Tuple2.of(e.page, 1L), NUMBERS), TumblingEventTimeWindows.of(Duration.ofMinutes(1)), false);
            case "windows-whole" -> count(events.keyBy(e -> e.page, Types.STRING));
            case "windows-mapped" -> count(events.map(e -> Tuple3.of(e.id, e.page, e.amount), SUMMARIES).keyBy(s -> s.f1, Types.STRING));
            case "sessions" -> sum(events.map(e -> Tuple2.of(e.user, e.amount), NUMBERS), EventTimeSessionWindows.withGap(GAP), true);
            default -> throw new IllegalArgumentException("unknown job " + job);
        };
    }

    private static DataStream<Tuple2<byte[], byte[]>> sum(
            DataStream<Tuple2<String, Long>> numbers, WindowAssigner<Object, TimeWindow> windows, boolean sessions) {
        return numbers.keyBy(n -> n.f0, Types.STRING).window(windows)
            .reduce((a, b) -> Tuple2.of(a.f0, a.f1 + b.f1), new Encoder(sessions), OUTPUT);
    }

    /** Counts per minute. Unlike in sum, the values cross the shuffle as they are. */
    private static <T> DataStream<Tuple2<byte[], byte[]>> count(KeyedStream<T, String> values) {
        return values.window(TumblingEventTimeWindows.of(Duration.ofMinutes(1)))
            .aggregate(new Counter<T>(), new Encoder(false), Types.LONG, OUTPUT);
    }

    /** Its result has no name, because Encoder takes the name from the window's key. */
    private static class Counter<T> implements AggregateFunction<T, Long, Tuple2<String, Long>> {
        public Long createAccumulator() { return 0L; }

        public Long add(T value, Long count) { return count + 1; }

        public Long merge(Long a, Long b) { return a + b; }

        public Tuple2<String, Long> getResult(Long count) { return Tuple2.of("", count); }
    }

    private static class Parser<T> implements KafkaRecordDeserializationSchema<T> {
        private final Class<T> type;
        private transient ObjectReader reader;

        Parser(Class<T> type) { this.type = type; }

        public void open(DeserializationSchema.InitializationContext context) { reader = MAPPER.readerFor(type); }

        public void deserialize(ConsumerRecord<byte[], byte[]> record, Collector<T> out) throws IOException {
            out.collect(reader.readValue(record.value()));
            parsed.increment();
        }

        public TypeInformation<T> getProducedType() { return TypeInformation.of(type); }
    }

    private static class KeyAndValue implements KafkaRecordDeserializationSchema<Tuple2<String, byte[]>> {
        public void deserialize(ConsumerRecord<byte[], byte[]> record, Collector<Tuple2<String, byte[]>> out) {
            out.collect(Tuple2.of(new String(record.key(), UTF_8), record.value()));
            parsed.increment();
        }

        public TypeInformation<Tuple2<String, byte[]>> getProducedType() { return LargeState.PROFILES; }
    }

    /** Encodes the result of a window as Kafka Streams does. */
    private record Encoder(boolean sessions) implements WindowFunction<Tuple2<String, Long>, Tuple2<byte[], byte[]>, String, TimeWindow> {
        public void apply(String name, TimeWindow window, Iterable<Tuple2<String, Long>> sum, Collector<Tuple2<byte[], byte[]>> out) {
            byte[] text = name.getBytes(UTF_8);
            var key = ByteBuffer.allocate(text.length + (sessions ? 16 : 8)).put(text);
            if (sessions) {
                key.putLong(window.getEnd() - GAP.toMillis());
            }
            out.collect(Tuple2.of(key.putLong(window.getStart()).array(), ByteBuffer.allocate(8).putLong(sum.iterator().next().f1).array()));
        }
    }
}
