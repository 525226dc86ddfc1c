package main

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

type franzProducer struct {
	*driven
	client *kgo.Client
}

func franzClient(d *driven, options ...kgo.Opt) (*kgo.Client, error) {
	options = append(options, kgo.SeedBrokers(d.bootstrap...), kgo.ClientID(d.name))
	if d.tls != nil {
		options = append(options, kgo.DialTLSConfig(d.tls))
	}
	if d.has("creates-topics") {
		options = append(options, kgo.AllowAutoTopicCreation())
	}
	return kgo.NewClient(options...)
}

func openFranz(d *driven) (drivenProducer, error) {
	options := map[string][]kgo.Opt{
		"acks=0":        {kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite()},
		"acks=all":      {kgo.DisableIdempotentWrite()},
		"transactional": {kgo.TransactionalID(d.name)},
	}[d.mode]
	// Compressed, the padding of the records would fill no buffer and no quota.
	options = append(options, kgo.DefaultProduceTopic(d.name), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if d.has("no-retries") {
		options = append(options, kgo.RecordRetries(0))
	}
	client, err := franzClient(d, options...)
	return franzProducer{d, client}, err
}

func (p franzProducer) send(value []byte) {
	record := &kgo.Record{Topic: p.topicOf(value), Value: value}
	p.client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { p.settle(value, err) })
}

func (p franzProducer) transact(batches [][][]byte, commit bool) error {
	if err := p.client.BeginTransaction(); err != nil {
		return err
	}
	for _, values := range batches {
		records := make([]*kgo.Record, len(values))
		for index, value := range values {
			records[index] = kgo.SliceRecord(value)
		}
		if err := p.client.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
			return err
		}
	}
	return p.client.EndTransaction(context.Background(), kgo.TransactionEndTry(commit))
}

func (p franzProducer) close() {
	check(p.client.Flush(context.Background()))
	p.client.Close()
}

type franzShared struct{ client *kgo.Client }

func connectFranz(d *driven) (sharedClient, error) {
	producer, err := openFranz(d)
	return franzShared{producer.(franzProducer).client}, err
}

func (s franzShared) create(topic string) error {
	_, err := kadm.NewClient(s.client).CreateTopic(context.Background(), 1, 1, nil, topic)
	return err
}

func (s franzShared) write(topic string) error {
	return s.client.ProduceSync(context.Background(), &kgo.Record{Topic: topic, Value: []byte("0")}).FirstErr()
}

func (s franzShared) delete(topic string) error {
	_, err := kadm.NewClient(s.client).DeleteTopic(context.Background(), topic)
	return err
}

func (s franzShared) disconnect() error {
	s.client.Close()
	return nil
}

func consumeFranz(d *driven) {
	client, err := franzClient(d, kgo.ConsumeTopics(d.name), kgo.ConsumerGroup(d.name),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { d.say("joined") }))
	check(err)
	for {
		client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) {
			d.say("consumed", numberOf(record.Value))
		})
	}
}

func isGoneForFranz(d *driven) bool {
	client, err := franzClient(d)
	check(err)
	defer client.Close()
	topics, err := kadm.NewClient(client).ListTopics(context.Background(), d.name)
	check(err)
	return errors.Is(topics[d.name].Err, kerr.UnknownTopicOrPartition)
}
