// Reports what Java's Avro library makes of pairs of schemas.
//
// Each input line has a referenced schema, a reader and a writer, separated by tabs. Each output line has the reader's
// text, its text with the reference inlined, whether it passes validation, and the verdict.

import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

public class AvroOracle {
    record Parsed(Schema schema, List<Schema> referenced) {}

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        PrintStream out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            String[] texts = line.split("\t");
            Parsed reader = parse(texts[0], texts[1], false);
            Parsed writer = parse(texts[0], texts[2], false);
            if (reader == null) {
                out.println("unparsable");
                continue;
            }
            String text = reader.schema.toString(reader.referenced, false);
            boolean isValid = parse(texts[0], texts[1], true) != null;
            String verdict = writer == null ? "unparsable" : verdict(reader.schema, writer.schema);
            out.println(text + "\t" + reader.schema + "\t" + isValid + "\t" + verdict);
        }
        out.flush();
    }

    static Parsed parse(String reference, String text, boolean validates) {
        Schema.Parser parser = new Schema.Parser(validates ? NameValidator.UTF_VALIDATOR : NameValidator.NO_VALIDATION);
        parser.setValidateDefaults(validates);
        parser.parse(reference);
        List<Schema> referenced = new ArrayList<>(parser.getTypes().values());
        try {
            return new Parsed(parser.parse(text), referenced);
        } catch (RuntimeException invalid) {
            return null;
        }
    }

    static String verdict(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().toString();
        } catch (AvroRuntimeException ambiguousAlias) {
            return "THROWS";
        }
    }
}
