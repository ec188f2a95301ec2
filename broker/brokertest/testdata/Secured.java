import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.serialization.*;

// Produces and consumes with each SASL mechanism. Arguments: address, trust store, file with a token.
public class Secured {
    static final String SECURITY = "org.apache.kafka.common.security.";

    static Map<String, Object> config(String[] args, String mechanism, String password) {
        var c = new HashMap<String, Object>(Map.of("bootstrap.servers", args[0], "security.protocol", "SASL_SSL", "sasl.mechanism", mechanism,
            "ssl.truststore.type", "PEM", "ssl.truststore.location", args[1], "group.id", mechanism, "auto.offset.reset", "earliest"));
        if (mechanism.equals("OAUTHBEARER")) {
            c.put("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;");
            c.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
            c.put("sasl.oauthbearer.token.endpoint.url", "file:" + args[2]);
        } else {
            var module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            c.put("sasl.jaas.config", SECURITY + module + " required username=\"alice\" password=\"" + password + "\";");
        }
        return c;
    }

    public static void main(String[] args) throws Exception {
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", "file:" + args[2]);
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.files", args[2]);
        for (var mechanism : List.of("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")) {
            var c = config(args, mechanism, "alice-secret");
            try (var producer = new KafkaProducer<>(c, new StringSerializer(), new StringSerializer());
                 var consumer = new KafkaConsumer<>(c, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(mechanism));
                for (int n = 0; n < 16; n++) {
                    producer.send(new ProducerRecord<>(mechanism, "hello")).get();
                    while (consumer.poll(Duration.ofSeconds(1)).isEmpty()) {}
                    Thread.sleep(500);
                }
            }
        }
        try (var admin = Admin.create(config(args, "SCRAM-SHA-256", "wrong"))) {
            admin.listTopics().names().get();
        } catch (ExecutionException e) {
            if (!(e.getCause() instanceof SaslAuthenticationException)) throw e;
            System.out.println("all passed");
        }
    }
}
