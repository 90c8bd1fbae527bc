import java.nio.ByteBuffer;
import java.util.HexFormat;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.ObjectSerializationCache;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.security.PasswordEncoder;
import org.apache.zookeeper.client.ZKClientConfig;

/** Prints the records that Kafka's own migration reads from ZooKeeper, one hex-encoded value per line. */
public class Migration {
    /** Arguments: the connect string, and `password.encoder.secret`. */
    public static void main(String[] arguments) throws Exception {
        var client = kafka.zk.KafkaZkClient.apply(arguments[0], false, 18000, 18000, 10, Time.SYSTEM, "migration",
            new ZKClientConfig(), "kafka.server", "SessionExpireListener", false, false);
        var encoder = PasswordEncoder.encrypting(new Password(arguments[1]), null, "AES/CBC/PKCS5Padding", 128, 4096);
        var migration = kafka.zk.ZkMigrationClient.apply(client, encoder);
        migration.readAllMetadata(batch -> batch.forEach(record -> {
            var serde = MetadataRecordSerde.INSTANCE;
            var cache = new ObjectSerializationCache();
            var value = ByteBuffer.allocate(serde.recordSize(record, cache));
            serde.write(record, cache, new ByteBufferAccessor(value));
            System.out.println(HexFormat.of().formatHex(value.array()));
        }), broker -> { });
        client.close();
    }
}
