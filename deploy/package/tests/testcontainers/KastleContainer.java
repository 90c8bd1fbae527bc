import com.github.dockerjava.api.command.InspectContainerResponse;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.images.builder.Transferable;

final class KastleContainer extends GenericContainer<KastleContainer> {
    KastleContainer() {
        super("kastle:latest");
        withExposedPorts(9092);
        withEnv("KASTLE_ADVERTISED_LISTENERS_FILE", "/tmp/advertised");
        waitingFor(Wait.forLogMessage(".*kastle node 1 serves.*", 1));
    }

    String bootstrapServers() {
        return getHost() + ":" + getMappedPort(9092);
    }

    @Override
    protected void containerIsStarting(InspectContainerResponse info) {
        copyFileToContainer(Transferable.of("PLAINTEXT://" + bootstrapServers() + "\n"), "/tmp/advertised");
    }
}
