package main

import (
	"fmt"

	"github.com/IBM/sarama"
)

// listAclsWithBadFilter sends one broker the request of ListAcls with unset fields, which Kafka cannot parse. It prints
// the error.
func listAclsWithBadFilter(address string) {
	broker := sarama.NewBroker(address)
	check(broker.Open(sarama.NewConfig()))
	filter := sarama.AclFilter{ResourceType: sarama.AclResourceTopic}
	_, err := broker.DescribeAcls(&sarama.DescribeAclsRequest{Version: 1, AclFilter: filter})
	fmt.Println(err)
}
