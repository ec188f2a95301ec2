import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichFlatMapFunction;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.functions.co.ProcessJoinFunction;
import org.apache.flink.util.Collector;

/** The jobs of ../../peers/large_limited.go, whose state is in RocksDB. */
class LargeState {
    static final TypeInformation<Tuple2<String, byte[]>> PROFILES = Types.TUPLE(Types.STRING, Types.PRIMITIVE_ARRAY(Types.BYTE));
    private static final Duration WINDOW = Duration.ofHours(1);

    static Configuration rocksDB(String dir) {
        return Configuration.fromMap(Map.of(
            "state.backend.type", "rocksdb",
            "state.backend.rocksdb.localdir", Path.of(dir, "rocksdb").toString(),
            "taskmanager.memory.managed.size", "256m",
            // These are the usual advice for state that exceeds memory.
            "state.backend.rocksdb.use-bloom-filter", "true",
            "state.backend.rocksdb.memory.partitioned-index-filters", "true",
            "execution.checkpointing.incremental", "true",
            // Each checkpoint flushes the write buffers, so frequent ones would cause needless compactions.
            "execution.checkpointing.interval", "10s"));
    }

    static DataStream<Tuple2<String, byte[]>> results(String job, FlinkJobs.Topics topics) {
        var events = topics.readBytes("events").keyBy(e -> e.f0, Types.STRING);
        if (job.equals("profiles-limited")) {
            return events.flatMap(new CountVisits(), PROFILES);
        }
        return events.intervalJoin(topics.readBytes("payments").keyBy(e -> e.f0, Types.STRING))
            .between(WINDOW.negated(), WINDOW).process(new SameProfile(), PROFILES);
    }

    private static class CountVisits extends RichFlatMapFunction<Tuple2<String, byte[]>, Tuple2<String, byte[]>> {
        private transient ValueState<byte[]> profile;

        public void open(OpenContext context) { profile = getRuntimeContext().getState(new ValueStateDescriptor<>("profiles", byte[].class)); }

        public void flatMap(Tuple2<String, byte[]> event, Collector<Tuple2<String, byte[]>> out) throws Exception {
            byte[] old = profile.value();
            if (old == null) {
                profile.update(event.f1);
                return;
            }
            byte[] next = ByteBuffer.wrap(event.f1.clone()).putLong(ByteBuffer.wrap(old).getLong() + 1).array();
            profile.update(next);
            out.collect(Tuple2.of(event.f0, next));
        }
    }

    private static class SameProfile extends ProcessJoinFunction<Tuple2<String, byte[]>, Tuple2<String, byte[]>, Tuple2<String, byte[]>> {
        public void processElement(Tuple2<String, byte[]> left, Tuple2<String, byte[]> right, Context context, Collector<Tuple2<String, byte[]>> out) {
            out.collect(Tuple2.of(left.f0, Arrays.equals(left.f1, right.f1) ? left.f1 : new byte[8]));
        }
    }
}
