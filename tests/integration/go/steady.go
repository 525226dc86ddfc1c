package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	pace        = 10 * time.Millisecond
	patience    = 30 * time.Second
	reportEvery = 100
)

// tally is that of `tests/support/steady_tally.py`.
type tally struct {
	mutex        sync.Mutex
	sent         int
	acknowledged map[int]bool
	seen         []int
	different    map[int]bool
	errors       []string
	stop         chan struct{}
}

func newTally() *tally {
	t := &tally{acknowledged: map[int]bool{}, different: map[int]bool{}, errors: []string{}, stop: make(chan struct{})}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(t.stop)
	}()
	return t
}

// next is the number of the record to be sent now; it waits for its turn, and says no when the client shall stop.
func (t *tally) next() (int, bool) {
	select {
	case <-t.stop:
		return 0, false
	case <-time.After(pace):
	}
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.sent++
	return t.sent - 1, true
}

func (t *tally) acknowledge(number int, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if err != nil {
		t.errors = append(t.errors, "delivery: "+err.Error())
		return
	}
	t.acknowledged[number] = true
}

func (t *tally) fail(what string, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.errors = append(t.errors, what+": "+err.Error())
}

func (t *tally) take(value []byte) {
	number, err := strconv.Atoi(string(value))
	check(err)
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.seen = append(t.seen, number)
	t.different[number] = true
	if len(t.seen)%reportEvery == 0 {
		fmt.Printf("progress %d\n", len(t.seen))
	}
}

func (t *tally) lost() int {
	lost := 0
	for number := range t.acknowledged {
		if !t.different[number] {
			lost++
		}
	}
	return lost
}

// report waits for what is left to be consumed and prints the result.
func (t *tally) report() {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(pace) {
		t.mutex.Lock()
		lost := t.lost()
		t.mutex.Unlock()
		if lost == 0 {
			break
		}
	}
	t.mutex.Lock()
	defer t.mutex.Unlock()
	outOfOrder := 0
	for i := 1; i < len(t.seen); i++ {
		if t.seen[i] < t.seen[i-1] {
			outOfOrder++
		}
	}
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"sent": t.sent, "acknowledged": len(t.acknowledged), "consumed": len(t.different),
		"repeated": len(t.seen) - len(t.different), "lost": t.lost(), "out_of_order": outOfOrder, "errors": t.errors,
	}))
}

func steadyFranz(bootstrap []string, topic string) {
	t, ctx := newTally(), context.Background()
	producer, err := kgo.NewClient(kgo.SeedBrokers(bootstrap...), kgo.DefaultProduceTopic(topic))
	check(err)
	consumer, err := kgo.NewClient(kgo.SeedBrokers(bootstrap...), kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(topic+"-group"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	check(err)
	go func() {
		for {
			fetches := consumer.PollFetches(ctx)
			fetches.EachError(func(_ string, _ int32, err error) {
				// Word of a coordinator that is out of reach; the client goes on trying.
				if lost := (*kgo.ErrGroupSession)(nil); !errors.As(err, &lost) {
					t.fail("consumer", err)
				}
			})
			fetches.EachRecord(func(record *kgo.Record) { t.take(record.Value) })
		}
	}()
	for number, more := t.next(); more; number, more = t.next() {
		producer.Produce(ctx, kgo.StringRecord(strconv.Itoa(number)), func(_ *kgo.Record, err error) {
			t.acknowledge(number, err)
		})
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := producer.Flush(limited); err != nil {
		t.fail("producer", err)
	}
	t.report()
}

// taker is a member of a group that hands everything to a tally.
type taker struct{ *tally }

func (taker) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (taker) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (t taker) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, open := <-claim.Messages():
			if !open {
				return nil
			}
			t.take(message.Value)
			session.MarkMessage(message, "")
		case <-session.Context().Done():
			return nil
		}
	}
}

func steadyShop(bootstrap []string, topic string) {
	t := newTally()
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Producer.Return.Successes = true
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	// By default three tries in 300 ms and in 750 ms, which the restart of a broker outlasts, or that of the sidecar.
	config.Producer.Retry.Max = 600
	config.Metadata.Retry.Max = 240
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	producer, err := sarama.NewAsyncProducer(bootstrap, config)
	check(err)
	group, err := sarama.NewConsumerGroup(bootstrap, topic+"-group", config)
	check(err)
	go func() {
		// An application has to call Consume again and again; what it returns tells only why a session ended.
		for {
			_ = group.Consume(context.Background(), []string{topic}, taker{t})
		}
	}()
	var pending sync.WaitGroup
	go func() {
		for {
			select {
			case message := <-producer.Successes():
				t.acknowledge(message.Metadata.(int), nil)
			case failure := <-producer.Errors():
				t.acknowledge(failure.Msg.Metadata.(int), failure.Err)
			}
			pending.Done()
		}
	}()
	for number, more := t.next(); more; number, more = t.next() {
		pending.Add(1)
		producer.Input() <- &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(strconv.Itoa(number)),
			Metadata: number}
	}
	// Closing is no flush: sarama may fail a batch that waits for its retry, with ErrShuttingDown.
	ended := make(chan struct{})
	go func() {
		pending.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(patience):
		t.fail("producer", fmt.Errorf("not all was sent"))
	}
	t.report()
}
