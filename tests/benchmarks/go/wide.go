// The franz-go job of `tests/benchmarks/wide.py`, built with the module in `tests/integration/go`.
// `wide BOOTSTRAP TOPIC ...`: a running producer with default settings sends one record to each topic.
// `wide_jobs.py` describes the input and the output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func produce(client *kgo.Client, topics ...string) {
	var records []*kgo.Record
	for _, topic := range topics {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte("first")})
	}
	if err := client.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
		log.Fatal(err)
	}
}

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))
	if err != nil {
		log.Fatal(err)
	}
	produce(client, "steady")
	fmt.Println("ready")
	input := bufio.NewReader(os.Stdin)
	input.ReadString('\n')
	began := time.Now()
	produce(client, os.Args[2:]...)
	fmt.Printf("{\"job\": %f}\n", time.Since(began).Seconds())
	io.Copy(io.Discard, input)
}
