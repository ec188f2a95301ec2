import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes the delays of TestFrozenBrokers until it is killed. Its arguments are BOOTSTRAP [NAME=VALUE...]. */
public class FrozenProducer {
  public static void main(String[] args) throws Exception {
    var settings = new Properties();
    settings.put("bootstrap.servers", args[0]);
    for (int i = 1; i < args.length; i++) {
      settings.put(args[i].split("=")[0], args[i].split("=")[1]);
    }
    var name = args.length > 1 ? "tuned-java" : "java";
    var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    for (int step = 0; ; step++) {
      producer.send(new ProducerRecord<>("delays", "" + step, name + " " + System.currentTimeMillis()));
      Thread.sleep(400);
    }
  }
}
