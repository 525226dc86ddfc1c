package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

// saramaProducer has `transactions` in that mode, and `records` in the others.
type saramaProducer struct {
	*driven
	records      sarama.AsyncProducer
	transactions sarama.SyncProducer
	settling     sync.WaitGroup
}

func saramaConfig(d *driven) *sarama.Config {
	config := sarama.NewConfig()
	config.ClientID = d.name
	config.Net.TLS.Enable, config.Net.TLS.Config = d.tls != nil, d.tls
	if d.has("old-protocol") {
		config.Version, config.ClientID, config.ApiVersionsRequest = sarama.V2_1_0_0, sarama.NewConfig().ClientID, false
	}
	return config
}

func saramaProducerConfig(d *driven) *sarama.Config {
	config := saramaConfig(d)
	config.Producer.Return.Successes = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	if d.has("one-in-flight") {
		config.Net.MaxOpenRequests = 1
	}
	if d.has("lingers") {
		config.Producer.Flush.Frequency = 10 * time.Millisecond
	}
	if d.has("no-retries") {
		config.Producer.Retry.Max = 0
	}
	switch d.mode {
	case "acks=0":
		config.Producer.RequiredAcks = sarama.NoResponse
	case "idempotent", "transactional":
		config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
	}
	return config
}

func openSarama(d *driven) (_ drivenProducer, err error) {
	p, config := &saramaProducer{driven: d}, saramaProducerConfig(d)
	if d.mode == "transactional" {
		config.Producer.Transaction.ID = d.name
		p.transactions, err = sarama.NewSyncProducer(d.bootstrap, config)
		return p, err
	}
	if p.records, err = sarama.NewAsyncProducer(d.bootstrap, config); err != nil {
		return nil, err
	}
	p.settling.Go(func() {
		for message := range p.records.Successes() {
			d.settle(message.Value.(sarama.ByteEncoder), nil)
		}
	})
	p.settling.Go(func() {
		for failure := range p.records.Errors() {
			d.settle(failure.Msg.Value.(sarama.ByteEncoder), failure.Err)
		}
	})
	return p, nil
}

func (p *saramaProducer) message(value []byte) *sarama.ProducerMessage {
	return &sarama.ProducerMessage{Topic: p.topicOf(value), Value: sarama.ByteEncoder(value)}
}

func (p *saramaProducer) send(value []byte) {
	p.records.Input() <- p.message(value)
}

func (p *saramaProducer) transact(batches [][][]byte, commit bool) error {
	if err := p.transactions.BeginTxn(); err != nil {
		return err
	}
	for _, values := range batches {
		messages := make([]*sarama.ProducerMessage, len(values))
		for index, value := range values {
			messages[index] = p.message(value)
		}
		if err := p.transactions.SendMessages(messages); err != nil {
			return err
		}
	}
	if commit {
		return p.transactions.CommitTxn()
	}
	return p.transactions.AbortTxn()
}

func (p *saramaProducer) close() {
	if p.transactions != nil {
		_ = p.transactions.Close()
		return
	}
	p.records.AsyncClose()
	p.settling.Wait()
}

type saramaShared struct {
	admin    sarama.ClusterAdmin
	producer sarama.SyncProducer
}

func connectSarama(d *driven) (sharedClient, error) {
	client, err := sarama.NewClient(d.bootstrap, saramaProducerConfig(d))
	if err != nil {
		return nil, err
	}
	admin, adminErr := sarama.NewClusterAdminFromClient(client)
	producer, producerErr := sarama.NewSyncProducerFromClient(client)
	return saramaShared{admin, producer}, errors.Join(adminErr, producerErr)
}

func (s saramaShared) create(topic string) error {
	return s.admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false)
}

func (s saramaShared) write(topic string) error {
	_, _, err := s.producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("0")})
	return err
}

func (s saramaShared) delete(topic string) error {
	return s.admin.DeleteTopic(topic)
}

func (s saramaShared) disconnect() error {
	return errors.Join(s.producer.Close(), s.admin.Close())
}

type saramaMember struct{ *driven }

func (m saramaMember) Setup(sarama.ConsumerGroupSession) error { m.say("joined"); return nil }
func (saramaMember) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (m saramaMember) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		m.say("consumed", numberOf(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}

func consumeSarama(d *driven) {
	config := saramaConfig(d)
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup(d.bootstrap, d.name, config)
	for err != nil {
		group, err = sarama.NewConsumerGroup(d.bootstrap, d.name, config)
	}
	// An application has to call Consume again whenever a session has ended.
	for ; ; time.Sleep(100 * time.Millisecond) {
		_ = group.Consume(context.Background(), []string{d.name}, saramaMember{d})
	}
}

func isGoneForSarama(d *driven) bool {
	client, err := sarama.NewClient(d.bootstrap, saramaConfig(d))
	check(err)
	defer client.Close()
	return errors.Is(client.RefreshMetadata(d.name), sarama.ErrUnknownTopicOrPartition)
}
