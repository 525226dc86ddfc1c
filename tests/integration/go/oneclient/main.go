// `oneclient franz-go|sarama|kafka-go BOOTSTRAP TOPIC`: one client object administers and produces. While it writes to
// TOPIC-busy all the time, it raises max.message.bytes of TOPIC, and at once sends a record that needs it.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const key = "max.message.bytes"

var ctx = context.Background()

type client struct {
	raise   func(topic, limit string) error
	produce func(topic string, value []byte) error
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func withFranz(bootstrap string) client {
	one := must(kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.RecordPartitioner(kgo.RoundRobinPartitioner())))
	return client{
		raise: func(topic, limit string) error {
			return must(kadm.NewClient(one).AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: key, Value: &limit}}, topic))[0].Err
		},
		produce: func(topic string, value []byte) error {
			return one.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr()
		},
	}
}

func withSarama(bootstrap string) client {
	config := sarama.NewConfig()
	config.Version = sarama.V3_9_0_0
	config.Producer.Return.Successes = true
	one := must(sarama.NewClient([]string{bootstrap}, config))
	admin, producer := must(sarama.NewClusterAdminFromClient(one)), must(sarama.NewSyncProducerFromClient(one))
	return client{
		raise: func(topic, limit string) error {
			change := map[string]sarama.IncrementalAlterConfigsEntry{key: {Value: &limit}}
			return admin.IncrementalAlterConfig(sarama.TopicResource, topic, change, false)
		},
		produce: func(topic string, value []byte) error {
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.ByteEncoder(value)})
			return err
		},
	}
}

func withKafkaGo(bootstrap string) client {
	// Both use the connections of kafka.DefaultTransport.
	admin := &kafka.Client{Addr: kafka.TCP(bootstrap)}
	writer := &kafka.Writer{Addr: admin.Addr, RequiredAcks: kafka.RequireAll, BatchSize: 1}
	return client{
		raise: func(topic, limit string) error {
			return must(admin.IncrementalAlterConfigs(ctx, &kafka.IncrementalAlterConfigsRequest{
				Resources: []kafka.IncrementalAlterConfigsRequestResource{{
					ResourceType: kafka.ResourceTypeTopic,
					ResourceName: topic,
					Configs:      []kafka.IncrementalAlterConfigsRequestConfig{{Name: key, Value: limit}},
				}},
			})).Resources[0].Error
		},
		produce: func(topic string, value []byte) error {
			return writer.WriteMessages(ctx, kafka.Message{Topic: topic, Value: value})
		},
	}
}

func main() {
	clients := map[string]func(string) client{"franz-go": withFranz, "sarama": withSarama, "kafka-go": withKafkaGo}
	one, topic := clients[os.Args[1]](os.Args[2]), os.Args[3]
	go func() {
		for range time.Tick(10 * time.Millisecond) {
			must(0, one.produce(topic+"-busy", nil))
		}
	}()
	for size := 2000; size <= 6000; size += 2000 {
		// Random, because franz-go compresses.
		value := make([]byte, size)
		must(rand.NewChaCha8([32]byte{}).Read(value))
		must(0, errors.Join(one.raise(topic, fmt.Sprint(size+500)), one.produce(topic, value)))
	}
}
