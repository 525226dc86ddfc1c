// For each line `TOPIC BOOTSTRAP`, a kafka-go group with WatchPartitionChanges subscribes to a topic that its own
// Metadata request creates. It prints `TOPIC ok` once it has a partition, or the error.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
)

func result(topic, bootstrap string) string {
	login := plain.Mechanism{Username: "alice", Password: "alice-secret"}
	group, err := kafka.NewConsumerGroup(kafka.ConsumerGroupConfig{
		ID:                    topic,
		Brokers:               []string{bootstrap},
		Topics:                []string{topic},
		Dialer:                &kafka.Dialer{Timeout: 10 * time.Second, SASLMechanism: login},
		WatchPartitionChanges: true,
	})
	if err != nil {
		return err.Error()
	}
	defer group.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 40*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		// As in a Reader, an error leads to another try.
		if generation, err := group.Next(ctx); err == nil && len(generation.Assignments[topic]) > 0 {
			return "ok"
		}
	}
	return "the group stays without partitions"
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() { fmt.Println(words[0], result(words[0], words[1])) }()
	}
}
