import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Logs each line of standard input. */
public class Log {
    public static void main(String[] args) {
        Logger logger = LoggerFactory.getLogger("app");
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(logger::info);
    }
}
