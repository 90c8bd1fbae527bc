import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Commits a transaction and reads it, although the broker cannot reach its own advertised address. */
final class RoundTrip {
    public static void main(String[] arguments) {
        try (var kastle = new KastleContainer()) {
            kastle.start();
            produce(kastle.bootstrapServers());
            consume(kastle.bootstrapServers());
        }
    }

    private static void produce(String servers) {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "transactional.id", "shop");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", "1 book"));
            producer.commitTransaction();
        }
    }

    private static void consume(String servers) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", servers,
                "group.id", "shop",
                "auto.offset.reset", "earliest",
                "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            var records = consumer.poll(Duration.ofSeconds(60));
            if (records.count() != 1 || !records.iterator().next().value().equals("1 book")) {
                throw new AssertionError("expected the one order, but got " + records.count() + " other records");
            }
        }
    }
}
