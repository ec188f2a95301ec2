import com.fasterxml.jackson.databind.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.*;

/** "write ADDRESS TOPIC" runs the jobs on the standard input. "read ADDRESS TOPIC..." prints expected.txt. */
public class Corpus {
  public static void main(String[] args) throws Exception {
    if (args[0].equals("write")) {
      for (JsonNode job : new ObjectMapper().readTree(System.in)) write(args[1], args[2], job);
    } else {
      for (int i = 2; i < args.length; i++) read(args[1], args[i]);
    }
  }

  static void write(String address, String topic, JsonNode job) throws Exception {
    String codec = job.get("Codec").asText(), id = job.get("TransactionID").asText();
    var config = new HashMap<String, Object>(Map.of("bootstrap.servers", address, "compression.type", codec,
        "linger.ms", 10_000, "batch.size", 4 << 20, "max.request.size", 4 << 20));
    if (job.get("Level").asInt() != 0) config.put("compression." + codec + ".level", job.get("Level").asInt());
    if (!id.isEmpty()) config.put("transactional.id", id);
    try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
      if (!id.isEmpty()) producer.initTransactions();
      for (JsonNode batch : job.get("Batches")) {
        if (!id.isEmpty()) producer.beginTransaction();
        var results = new ArrayList<java.util.concurrent.Future<RecordMetadata>>();
        for (JsonNode r : batch.get("Records")) {
          var record = new ProducerRecord<>(topic, 0, r.get("Timestamp").asLong(), r.get("Key").binaryValue(), r.get("Value").binaryValue());
          for (JsonNode h : r.get("Headers")) record.headers().add(h.get("Key").asText(), h.get("Value").binaryValue());
          results.add(producer.send(record));
        }
        producer.flush();
        for (var result : results) result.get();
        if (batch.get("Abort").asBoolean()) producer.abortTransaction();
        else if (!id.isEmpty()) producer.commitTransaction();
      }
    }
  }

  /** Prints the number of committed records and their hash. The function digest in corpus_test.go computes the same. */
  static void read(String address, String topic) throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", address, "isolation.level", "read_committed");
    try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      var partition = new TopicPartition(topic, 0);
      consumer.assign(List.of(partition));
      consumer.seek(partition, 0);
      var hash = MessageDigest.getInstance("SHA-256");
      long count = 0;
      for (long end = consumer.endOffsets(List.of(partition)).get(partition); consumer.position(partition) < end; ) {
        for (var r : consumer.poll(Duration.ofMillis(100))) {
          count++;
          hash.update(ByteBuffer.allocate(16).putLong(r.offset()).putLong(r.timestamp()).array());
          add(hash, r.key());
          add(hash, r.value());
          for (Header h : r.headers()) {
            add(hash, h.key().getBytes(StandardCharsets.UTF_8));
            add(hash, h.value());
          }
        }
      }
      System.out.println(topic + " " + count + " " + HexFormat.of().formatHex(hash.digest()));
    }
  }

  static void add(MessageDigest hash, byte[] field) {
    hash.update(ByteBuffer.allocate(4).putInt(field == null ? -1 : field.length).array());
    if (field != null) hash.update(field);
  }
}
