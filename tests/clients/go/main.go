// franz-go as a group member or as a producer. It prints the line protocol of
// tests/clients/python/member.py and exits when its stdin is closed.
//
// Usage: franz-go member BOOTSTRAP GROUP TOPIC eager|cooperative|consumer [INSTANCE]
//
//	franz-go produce BOOTSTRAP TOPIC PARTITIONS
//	franz-go guarded BOOTSTRAP TOPIC PROTOCOL MECHANISM USER PASSWORD CA [CERTIFICATE KEY]
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The errors of a commit that lost a race with a rebalance.
var rebalanceErrors = []error{
	kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID, kerr.StaleMemberEpoch, kerr.FencedMemberEpoch,
}

var styles = map[string][]kgo.Opt{
	"eager":       {kgo.Balancers(kgo.RangeBalancer())},
	"cooperative": {kgo.Balancers(kgo.CooperativeStickyBalancer())},
	"consumer":    {kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer()},
}

func main() {
	log.SetFlags(0)
	switch args := os.Args[2:]; os.Args[1] {
	case "member":
		member(args[0], args[1], args[2], args[3], args[4:])
	case "produce":
		partitions, err := strconv.Atoi(args[2])
		check(err)
		produce(args[0], args[1], partitions)
	case "guarded":
		guarded(args)
	}
}

// The partitions of one member, printed whenever they change.
type assignment struct {
	lock  sync.Mutex
	owned map[int32]bool
}

func (s *assignment) change(partitions []int32, isAssigned bool) {
	s.lock.Lock()
	defer s.lock.Unlock()
	for _, partition := range partitions {
		if isAssigned {
			s.owned[partition] = true
		} else {
			delete(s.owned, partition)
		}
	}
	fields := []any{"owns"}
	for _, partition := range slices.Sorted(maps.Keys(s.owned)) {
		fields = append(fields, partition)
	}
	fmt.Println(fields...)
}

func member(bootstrap, group, topic, style string, instance []string) {
	current := assignment{owned: map[int32]bool{}}
	changed := func(isAssigned bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, changes map[string][]int32) {
			current.change(changes[topic], isAssigned)
		}
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.SessionTimeout(6 * time.Second), kgo.HeartbeatInterval(500 * time.Millisecond),
		kgo.OnPartitionsAssigned(changed(true)), kgo.OnPartitionsRevoked(changed(false)), kgo.OnPartitionsLost(changed(false)),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	}
	options = append(options, styles[style]...)
	for _, name := range instance {
		options = append(options, kgo.InstanceID(name))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	// Canceled when stdin is closed.
	running, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	for mustCommit := false; running.Err() == nil; {
		mustCommit = step(running, client, mustCommit)
		client.AllowRebalance()
	}
	client.CloseAllowingRebalance()
}

// Polls once and commits. Returns whether a rebalance rejected the commit.
func step(running context.Context, client *kgo.Client, mustCommit bool) bool {
	polling, cancel := context.WithTimeout(running, 200*time.Millisecond)
	defer cancel()
	fetches := client.PollRecords(polling, 500)
	for _, failed := range fetches.Errors() {
		// The client itself retries group errors, such as a moving coordinator.
		var joining *kgo.ErrGroupSession
		hasEnded := errors.Is(failed.Err, context.Canceled) || errors.Is(failed.Err, context.DeadlineExceeded)
		if !hasEnded && !errors.As(failed.Err, &joining) {
			log.Fatalf("partition %d: %v", failed.Partition, failed.Err)
		}
	}
	records := fetches.Records()
	var lines strings.Builder
	for _, record := range records {
		fmt.Fprintln(&lines, "seen", record.Partition, record.Offset, string(record.Value))
	}
	// Reported before the commit, so that a kill between the two does not look like a lost record.
	fmt.Print(lines.String())
	// A cooperative member keeps its partitions after a failed commit, and may get no further record.
	if len(records) == 0 && !mustCommit {
		return false
	}
	err := client.CommitUncommittedOffsets(context.Background())
	if slices.ContainsFunc(rebalanceErrors, func(one error) bool { return errors.Is(err, one) }) {
		fmt.Println("late", err)
		return true
	}
	check(err)
	ends := map[int32]int64{}
	for _, record := range records {
		ends[record.Partition] = record.Offset + 1
	}
	for partition, end := range ends {
		fmt.Println("committed", partition, end)
	}
	return false
}

func produce(bootstrap, topic string, partitions int) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(5*time.Millisecond))
	check(err)
	written := 0
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		count, err := strconv.Atoi(lines.Text())
		check(err)
		for number := written; number < written+count; number++ {
			record := &kgo.Record{Partition: int32(number % partitions), Value: []byte(strconv.Itoa(number))}
			client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
		}
		check(client.Flush(context.Background()))
		written += count
		fmt.Println("written", written)
	}
	client.Close()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
