// Produces and consumes a record through a randomly mapped port.
package kastle_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
	"github.com/twmb/franz-go/pkg/kgo"
)

// startKastle runs a node until the test ends, and returns its address.
func startKastle(t *testing.T) string {
	t.Helper()
	ctx := t.Context()
	container, err := testcontainers.Run(ctx, "kastle:latest",
		testcontainers.WithExposedPorts("9092/tcp"),
		testcontainers.WithEnv(map[string]string{"KASTLE_ADVERTISED_LISTENERS_FILE": "/tmp/advertised"}),
		testcontainers.WithWaitStrategy(wait.ForMappedPort("9092/tcp")),
	)
	testcontainers.CleanupContainer(t, container)
	require.NoError(t, err)
	address, err := container.PortEndpoint(ctx, "9092/tcp", "")
	require.NoError(t, err)
	require.NoError(t, container.CopyToContainer(ctx, []byte("PLAINTEXT://"+address+"\n"), "/tmp/advertised", 0o644))
	require.NoError(t, wait.ForLog("kastle node 1 serves").WaitUntilReady(ctx, container))
	return address
}

func TestAnOrderIsDelivered(t *testing.T) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(startKastle(t)),
		kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("shop"),
		kgo.ConsumeTopics("orders"),
	)
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("1 book")}).FirstErr())
	fetches := client.PollFetches(ctx)
	require.NoError(t, fetches.Err())
	require.Len(t, fetches.Records(), 1)
	require.Equal(t, "1 book", string(fetches.Records()[0].Value))
}
