package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

// dialLeaders takes a topic that does not exist from each line, writes to its two partitions as kafka-go's README does,
// and prints `TOPIC ok`, or the error.
func dialLeaders(address string) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		go func(topic string) {
			for partition := range 2 {
				if err := dialAndWrite(address, topic, partition); err != nil {
					fmt.Println(topic, err)
					return
				}
			}
			fmt.Println(topic, "ok")
		}(strings.Fields(lines.Text())[0])
	}
}

func dialAndWrite(address string, topic string, partition int) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := kafka.DialLeader(ctx, "tcp", address, topic, partition)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetWriteDeadline(time.Now().Add(timeout))
	_, err = conn.WriteMessages(kafka.Message{Value: []byte(value(0))})
	return err
}
