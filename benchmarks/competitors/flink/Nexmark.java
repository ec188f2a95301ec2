import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectWriter;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.functions.co.ProcessJoinFunction;
import org.apache.flink.streaming.api.functions.windowing.WindowFunction;
import org.apache.flink.streaming.api.windowing.assigners.*;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.util.Collector;

/** The queries in ../../nexmark/queries.go, for Flink. Each drops unused fields before a shuffle, and aggregates incrementally. */
public class Nexmark {
    public static class Person {
        public long id, time;
        public String name, email, creditCard, city, state, extra;
    }

    public static class Auction {
        public long id, initialBid, reserve, time, expires, seller, category;
        public String item, description, extra;
    }

    public static class Bid {
        public long auction, bidder, price, time;
        public String channel, url, extra;
    }

    @JsonInclude(JsonInclude.Include.NON_DEFAULT)
    public static class Result {
        public long start, end, auction, person, amount;
        public String name, city, state;

        static Result of(long auction, long person, long amount) {
            var r = new Result();
            r.auction = auction;
            r.person = person;
            r.amount = amount;
            return r;
        }

        Result during(long start, long end) {
            this.start = start;
            this.end = end;
            return this;
        }

        Result named(String name, String city, String state) {
            this.name = name;
            this.city = city;
            this.state = state;
            return this;
        }

        byte[] toJson() throws IOException { return WRITER.writeValueAsBytes(this); }
    }

    private static final Duration SIZE = Duration.ofSeconds(10), ADVANCE = Duration.ofSeconds(2);
    private static final ObjectWriter WRITER = new ObjectMapper().writerFor(Result.class);
    private static final TypeInformation<Result> RESULT = Types.POJO(Result.class);
    private static final TypeInformation<List<Result>> RESULTS = Types.LIST(RESULT);
    private static final TypeInformation<Tuple2<Long, Long>> PAIR = Types.TUPLE(Types.LONG, Types.LONG);

    static DataStream<Result> query(String name, FlinkJobs.Topics topics) {
        return switch (name) {
            case "q3" -> localSellers(topics.read("persons", Person.class), topics.read("auctions", Auction.class));
            case "q5" -> hotAuctions(topics.read("bids", Bid.class));
            case "q7" -> highestBids(topics.read("bids", Bid.class));
            case "q8" -> newSellers(topics.read("persons", Person.class), topics.read("auctions", Auction.class));
            case "q11" -> bidderSessions(topics.read("bids", Bid.class));
            default -> throw new IllegalArgumentException("unknown job " + name);
        };
    }

    private static DataStream<Result> localSellers(DataStream<Person> persons, DataStream<Auction> auctions) {
        var locals = persons.filter(p -> p.state.equals("OR") || p.state.equals("ID") || p.state.equals("CA"))
            .map(p -> Result.of(0, p.id, 0).named(p.name, p.city, p.state), RESULT).keyBy(r -> r.person, Types.LONG);
        return auctions.filter(a -> a.category == 10).map(a -> Tuple2.of(a.seller, a.id), PAIR).keyBy(a -> a.f0, Types.LONG)
            .intervalJoin(locals).between(SIZE.negated(), SIZE).process(new Sale(), RESULT);
    }

    private static class Sale extends ProcessJoinFunction<Tuple2<Long, Long>, Result, Result> {
        public void processElement(Tuple2<Long, Long> auction, Result seller, Context context, Collector<Result> out) {
            out.collect(Result.of(auction.f1, seller.person, 0).named(seller.name, seller.city, seller.state));
        }
    }

    /** Counts slices first, so that a bid updates one window instead of five. Leat and Flink SQL do that by themselves. */
    private static DataStream<Result> hotAuctions(DataStream<Bid> bids) {
        var slices = bids.map(b -> Tuple2.of(b.auction, 1L), PAIR).keyBy(n -> n.f0, Types.LONG)
            .window(TumblingEventTimeWindows.of(ADVANCE)).reduce(Nexmark::plus);
        WindowFunction<Tuple2<Long, Long>, Result, Long, TimeWindow> result =
            (auction, window, count, out) -> out.collect(Result.of(auction, 0, count.iterator().next().f1).during(window.getStart(), 0));
        var counts = slices.keyBy(n -> n.f0, Types.LONG).window(SlidingEventTimeWindows.of(SIZE, ADVANCE))
            .reduce(Nexmark::plus, result, RESULT);
        return leadersOf(counts, ADVANCE);
    }

    /** Finds the leaders in 64 groups first, so that all subtasks share the work. */
    private static DataStream<Result> highestBids(DataStream<Bid> bids) {
        WindowFunction<List<Result>, Result, Long, TimeWindow> result =
            (group, window, leaders, out) -> leaders.iterator().next().forEach(r -> out.collect(r.during(window.getStart(), 0)));
        var candidates = bids.map(b -> Result.of(b.auction, b.bidder, b.price), RESULT).keyBy(r -> r.amount % 64, Types.LONG)
            .window(TumblingEventTimeWindows.of(SIZE)).aggregate(new Leaders(), result, RESULTS, RESULT);
        return leadersOf(candidates, SIZE);
    }

    private static DataStream<Result> leadersOf(DataStream<Result> candidates, Duration size) {
        return candidates.windowAll(TumblingEventTimeWindows.of(size)).aggregate(new Leaders(), RESULTS, RESULTS)
            .flatMap((leaders, out) -> leaders.forEach(out::collect), RESULT);
    }

    /** Keeps the results that share the highest amount. */
    private static class Leaders implements AggregateFunction<Result, List<Result>, List<Result>> {
        public List<Result> createAccumulator() { return new ArrayList<>(); }

        public List<Result> add(Result r, List<Result> leaders) {
            if (!leaders.isEmpty() && r.amount > leaders.get(0).amount) {
                leaders.clear();
            }
            if (leaders.isEmpty() || r.amount == leaders.get(0).amount) {
                leaders.add(r);
            }
            return leaders;
        }

        public List<Result> merge(List<Result> leaders, List<Result> others) {
            others.forEach(r -> add(r, leaders));
            return leaders;
        }

        public List<Result> getResult(List<Result> leaders) { return leaders; }
    }

    private static DataStream<Result> newSellers(DataStream<Person> persons, DataStream<Auction> auctions) {
        WindowFunction<Result, Result, Long, TimeWindow> result =
            (person, window, seller, out) -> out.collect(seller.iterator().next().during(window.getStart(), 0));
        return persons.map(p -> Result.of(0, p.id, 0).named(p.name, null, null), RESULT)
            .union(auctions.map(a -> Result.of(0, a.seller, 1), RESULT))
            .keyBy(r -> r.person, Types.LONG).window(TumblingEventTimeWindows.of(SIZE))
            .reduce((a, b) -> Result.of(0, a.person, a.amount + b.amount).named(a.name != null ? a.name : b.name, null, null), result, RESULT)
            .filter(r -> r.name != null && r.amount > 0);
    }

    private static DataStream<Result> bidderSessions(DataStream<Bid> bids) {
        WindowFunction<Tuple2<Long, Long>, Result, Long, TimeWindow> result = (bidder, window, count, out) ->
            out.collect(Result.of(0, bidder, count.iterator().next().f1).during(window.getStart(), window.getEnd() - SIZE.toMillis()));
        return bids.map(b -> Tuple2.of(b.bidder, 1L), PAIR).keyBy(n -> n.f0, Types.LONG)
            .window(EventTimeSessionWindows.withGap(SIZE)).reduce(Nexmark::plus, result, RESULT);
    }

    private static Tuple2<Long, Long> plus(Tuple2<Long, Long> a, Tuple2<Long, Long> b) { return Tuple2.of(a.f0, a.f1 + b.f1); }
}
