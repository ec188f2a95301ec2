import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.ObjectWriter;
import java.io.IOException;
import java.io.UncheckedIOException;

/** The input of the jobs, as in ../peers/leat_app.go. */
public class Event {
    public long id, time;
    public String type, user, session, page, referrer, country, agent;
    public long amount;
    public boolean mobile;
    public String[] tags;

    public record Summary(long id, String page, long amount) {
        byte[] toJson() { return write(summaryWriter, this); }
    }

    private static final ObjectMapper mapper = new ObjectMapper();
    private static final ObjectReader reader = mapper.readerFor(Event.class);
    private static final ObjectWriter writer = mapper.writerFor(Event.class), summaryWriter = mapper.writerFor(Summary.class);

    static Event fromJson(byte[] json) {
        try {
            return reader.readValue(json);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    byte[] toJson() { return write(writer, this); }

    private static byte[] write(ObjectWriter writer, Object value) {
        try {
            return writer.writeValueAsBytes(value);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
