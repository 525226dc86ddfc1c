package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// driven is a client of the comparison of records: see `tests/comparison/records/libraries.py`.
type driven struct {
	name      string
	bootstrap []string
	tls       *tls.Config // nil for plaintext
	mode      string
	topics    []string
	options   []string
	shared    sharedClient // nil until the call `connect`
}

func (d *driven) has(option string) bool {
	return slices.Contains(d.options, option)
}

func (d *driven) topicOf(value []byte) string {
	return d.topics[numberOf(value)%len(d.topics)]
}

// drivenProducer is a producer of one library.
type drivenProducer interface {
	// send hands a record to the library, which settles it later.
	send(value []byte)
	// transact writes one batch after the other in a transaction, and commits or aborts it.
	transact(batches [][][]byte, commit bool) error
	// close flushes and closes.
	close()
}

// sharedClient is the admin client and the producer that all calls of a client share.
type sharedClient interface {
	create(topic string) error
	write(topic string) error
	delete(topic string) error
	disconnect() error
}

type library struct {
	open    func(*driven) (drivenProducer, error)
	consume func(*driven)
	// isGone asks for the client's topic by name, and returns whether the library says that it is unknown.
	isGone  func(*driven) bool
	connect func(*driven) (sharedClient, error)
}

var libraries = map[string]library{
	"franz-go": {openFranz, consumeFranz, isGoneForFranz, connectFranz},
	"sarama":   {openSarama, consumeSarama, isGoneForSarama, connectSarama},
	"kafka-go": {openKafkaGo, consumeKafkaGo, isGoneForKafkaGo, connectKafkaGo},
}

func (d *driven) say(words ...any) {
	fmt.Println(append([]any{d.name}, words...)...)
}

func (d *driven) settle(value []byte, err error) {
	if err != nil {
		d.say("failed", numberOf(value), strings.ReplaceAll(err.Error(), "\n", " "))
		return
	}
	d.say("acknowledged", numberOf(value))
}

func numberOf(value []byte) int {
	number, err := strconv.Atoi(strings.TrimSpace(string(value)))
	check(err)
	return number
}

// obey gives each client a goroutine for its orders, until the end of standard input.
func obey(with library) {
	queues := map[string]chan []string{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		name, order := words[0], words[1:]
		if order[0] != "open" {
			queues[name] <- order
			continue
		}
		client := &driven{name: name, bootstrap: strings.Split(order[1], ","), tls: trusting(order[2]), mode: order[3]}
		client.topics, client.options = strings.Split(order[4], ","), order[5:]
		queues[name] = make(chan []string, 10_000)
		go client.work(with, queues[name])
	}
}

func trusting(caFile string) *tls.Config {
	if caFile == "-" {
		return nil
	}
	pem, err := os.ReadFile(caFile)
	check(err)
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: authorities}
}

func (d *driven) work(with library, queue <-chan []string) {
	var producer drivenProducer
	for order := range queue {
		switch order[0] {
		case "consume":
			go with.consume(d)
		case "call":
			go d.call(with, order[1], order[2], order[3:])
		case "poll":
			for !with.isGone(d) {
				time.Sleep(50 * time.Millisecond)
			}
			d.say("gone")
		case "send", "abort":
			first, count, size := numberOf([]byte(order[1])), numberOf([]byte(order[2])), numberOf([]byte(order[3]))
			values := make([][]byte, count)
			for index := range values {
				values[index] = fmt.Appendf(nil, "%-*d", size, first+index)
			}
			producer = d.send(with, producer, values, order[0] == "send")
		case "close":
			if producer != nil {
				producer.close()
			}
		}
	}
}

func (d *driven) call(with library, number, method string, arguments []string) {
	var err error
	switch method {
	case "connect":
		d.shared, err = with.connect(d)
	case "create":
		err = d.shared.create(arguments[0])
	case "write":
		err = d.shared.write(arguments[0])
	case "delete":
		err = d.shared.delete(arguments[0])
	case "disconnect":
		err = d.shared.disconnect()
	default:
		err = fmt.Errorf("no method %s", method)
	}
	if err != nil {
		d.say("returned", number, strings.ReplaceAll(err.Error(), "\n", " "))
		return
	}
	d.say("returned", number)
}

// send returns the producer for the next records; nil if a new one is needed.
func (d *driven) send(with library, producer drivenProducer, values [][]byte, commit bool) drivenProducer {
	var err error
	if producer == nil {
		producer, err = with.open(d)
	}
	if err == nil && d.mode != "transactional" {
		for _, value := range values {
			producer.send(value)
		}
		return producer
	}
	if err == nil {
		if err = producer.transact([][][]byte{values[:1], values[1:]}, commit); err != nil {
			go producer.close()
		}
	}
	for _, value := range values {
		d.settle(value, err)
	}
	if err != nil {
		return nil
	}
	return producer
}
