package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

type kafkaGoProducer struct {
	*driven
	writer    *kafka.Writer
	transport *kafka.Transport
}

func openKafkaGo(d *driven) (drivenProducer, error) {
	transport := &kafka.Transport{ClientID: d.name, TLS: d.tls}
	acks := map[string]kafka.RequiredAcks{"acks=0": kafka.RequireNone, "acks=all": kafka.RequireAll}[d.mode]
	writer := &kafka.Writer{
		Addr: kafka.TCP(d.bootstrap...), Transport: transport, RequiredAcks: acks, Async: true,
		AllowAutoTopicCreation: d.has("creates-topics"),
		Completion: func(messages []kafka.Message, err error) {
			for _, message := range messages {
				d.settle(message.Value, err)
			}
		},
	}
	if d.has("no-retries") {
		writer.MaxAttempts = 1
	}
	return kafkaGoProducer{d, writer, transport}, nil
}

func (p kafkaGoProducer) send(value []byte) {
	if err := p.writer.WriteMessages(context.Background(), kafka.Message{Topic: p.topicOf(value), Value: value}); err != nil {
		p.settle(value, err)
	}
}

func (kafkaGoProducer) transact([][][]byte, bool) error {
	return errors.New("kafka-go's Writer has no transactions")
}

func (p kafkaGoProducer) close() {
	_ = p.writer.Close()
	p.transport.CloseIdleConnections()
}

type kafkaGoShared struct {
	admin     *kafka.Client
	writer    *kafka.Writer
	transport *kafka.Transport
}

func connectKafkaGo(d *driven) (sharedClient, error) {
	address, transport := kafka.TCP(d.bootstrap...), &kafka.Transport{ClientID: d.name, TLS: d.tls}
	writer := &kafka.Writer{
		Addr: address, Transport: transport, RequiredAcks: kafka.RequireAll,
		AllowAutoTopicCreation: d.has("creates-topics"),
	}
	return kafkaGoShared{&kafka.Client{Addr: address, Transport: transport}, writer, transport}, nil
}

func (s kafkaGoShared) create(topic string) error {
	topics := []kafka.TopicConfig{{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}}
	response, err := s.admin.CreateTopics(context.Background(), &kafka.CreateTopicsRequest{Topics: topics})
	if err != nil {
		return err
	}
	return response.Errors[topic]
}

func (s kafkaGoShared) write(topic string) error {
	return s.writer.WriteMessages(context.Background(), kafka.Message{Topic: topic, Value: []byte("0")})
}

func (s kafkaGoShared) delete(topic string) error {
	response, err := s.admin.DeleteTopics(context.Background(), &kafka.DeleteTopicsRequest{Topics: []string{topic}})
	if err != nil {
		return err
	}
	return response.Errors[topic]
}

func (s kafkaGoShared) disconnect() error {
	defer s.transport.CloseIdleConnections()
	return s.writer.Close()
}

func consumeKafkaGo(d *driven) {
	dialer := *kafka.DefaultDialer
	dialer.ClientID, dialer.TLS = d.name, d.tls
	// A Reader has no callback for a new generation, and its count of rebalances includes new leaders.
	logger := kafka.LoggerFunc(func(format string, _ ...any) {
		if strings.HasPrefix(format, "subscribed to topics") {
			d.say("joined")
		}
	})
	member := kafka.NewReader(kafka.ReaderConfig{
		Brokers: d.bootstrap, GroupID: d.name, Topic: d.name, Dialer: &dialer, Logger: logger,
	})
	for {
		message, err := member.ReadMessage(context.Background())
		if err != nil {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		d.say("consumed", numberOf(message.Value))
	}
}

func isGoneForKafkaGo(d *driven) bool {
	connection, err := (&kafka.Dialer{ClientID: d.name, TLS: d.tls}).Dial("tcp", d.bootstrap[0])
	check(err)
	defer connection.Close()
	_, err = connection.ReadPartitions(d.name)
	return errors.Is(err, kafka.UnknownTopicOrPartition)
}
