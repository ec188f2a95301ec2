// Encodes values with Apache Avro and protobuf-java, for apicurio_test.go. Each line of the input is a JSON array of a format, a schema
// and a value. Avro has its value in Avro's JSON, and protobuf in its text format. Each line of the output is the data in hex, or an error.

import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.TextFormat;
import com.google.protobuf.TypeRegistry;
import io.apicurio.registry.utils.protobuf.schema.FileDescriptorUtils;
import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.util.HexFormat;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;

public class Writer {
    public static void main(String[] arguments) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
        for (String line; (line = lines.readLine()) != null; ) {
            var job = new ObjectMapper().readValue(line, String[].class);
            try {
                System.out.println(HexFormat.of().formatHex(job[0].equals("AVRO") ? avro(job[1], job[2]) : protobuf(job[1], job[2])));
            } catch (Exception e) {
                System.out.println(e.toString().replace('\n', ' '));
            }
        }
    }

    // Clients do not check the names and defaults of a schema that they get from a registry.
    static byte[] avro(String text, String value) throws Exception {
        var schema = new Schema.Parser(NameValidator.NO_VALIDATION).setValidateDefaults(false).parse(text);
        var datum = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, value));
        var data = new ByteArrayOutputStream();
        new GenericDatumWriter<>(schema).write(datum, EncoderFactory.get().directBinaryEncoder(data, null));
        return data.toByteArray();
    }

    static byte[] protobuf(String text, String value) throws Exception {
        var file = FileDescriptorUtils.protoFileToFileDescriptor(FileDescriptorUtils.parseWithBinaryFallback(FileDescriptorUtils.DEFAULT_LOCATION, text));
        var message = DynamicMessage.newBuilder(file.getMessageTypes().get(0));
        TextFormat.Parser.newBuilder().setTypeRegistry(TypeRegistry.newBuilder().add(file.getMessageTypes()).build()).build().merge(value, message);
        return message.build().toByteArray();
    }
}
