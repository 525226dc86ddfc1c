// The Go clients of `tests/benchmarks/listings.py`, built with the module in `tests/integration/go`.
// `listers LIBRARY BOOTSTRAP TOPIC CLIENTS RECORDS LIMIT_SECONDS`: producers with their library's default settings start
// together, and each sends its records one after the other. At the end or at the limit, it prints a line of JSON.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
)

type send func() error

func startSarama(bootstrap, topic string) (send, error) {
	producer, err := sarama.NewSyncProducer([]string{bootstrap}, nil)
	return func() error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("record")})
		return err
	}, err
}

func startKafkaGo(bootstrap, topic string) (send, error) {
	// With a transport of its own, a writer lists the topics for itself, as it would in its own process.
	writer := &kafka.Writer{Addr: kafka.TCP(bootstrap), Topic: topic, Transport: &kafka.Transport{}}
	return func() error {
		return writer.WriteMessages(context.Background(), kafka.Message{Value: []byte("record")})
	}, nil
}

// A producer has started once it has sent a record.
type outcome struct {
	Started    int     `json:"started"`
	Sent       int     `json:"sent"`
	LastStartS float64 `json:"last_start_s"`
	LastError  string  `json:"last_error"`
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	start := map[string]func(string, string) (send, error){"Sarama": startSarama, "kafka-go": startKafkaGo}[os.Args[1]]
	bootstrap, topic := os.Args[2], os.Args[3]
	clients, records, limitS := number(os.Args[4]), number(os.Args[5]), number(os.Args[6])
	var result outcome
	var lock sync.Mutex
	var running sync.WaitGroup
	fail := func(err error) {
		lock.Lock()
		defer lock.Unlock()
		result.LastError = err.Error()
	}
	began := time.Now()
	for range clients {
		running.Go(func() {
			send, err := start(bootstrap, topic)
			if err != nil {
				fail(err)
				return
			}
			hasStarted := false
			for range records {
				if err := send(); err != nil {
					fail(err)
					continue
				}
				lock.Lock()
				result.Sent++
				if !hasStarted {
					hasStarted = true
					result.Started++
					result.LastStartS = time.Since(began).Seconds()
				}
				lock.Unlock()
			}
		})
	}
	done := make(chan struct{})
	go func() {
		running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(time.Duration(limitS) * time.Second):
	}
	lock.Lock()
	json.NewEncoder(os.Stdout).Encode(result)
}
