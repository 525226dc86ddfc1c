// For a cluster that has no records: each client, with its default settings, creates, describes and deletes a topic.

package main

import (
	"context"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func adminSarama(bootstrap []string, topic string) {
	admin, err := sarama.NewClusterAdmin(bootstrap, sarama.NewConfig())
	check(err)
	retention := "3600000"
	check(admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 3, ReplicationFactor: 2,
		ConfigEntries: map[string]*string{"retention.ms": &retention}}, false))
	settle()
	listed, err := admin.ListTopics()
	check(err)
	see("partitions", listed[topic].NumPartitions)
	see("retention", *listed[topic].ConfigEntries["retention.ms"])
	check(admin.DeleteTopic(topic))
	settle()
	listed, err = admin.ListTopics()
	check(err)
	_, found := listed[topic]
	see("still listed", found)
	check(admin.Close())
}

func adminFranz(bootstrap []string, topic string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(bootstrap...))
	check(err)
	defer admin.Close()
	_, err = admin.CreateTopic(ctx, 3, 2, map[string]*string{"retention.ms": kadm.StringPtr("3600000")}, topic)
	check(err)
	settle()
	metadata, err := admin.Metadata(ctx, topic)
	check(err)
	see("partitions", len(metadata.Topics[topic].Partitions))
	configs, err := admin.DescribeTopicConfigs(ctx, topic)
	check(err)
	for _, config := range configs[0].Configs {
		if config.Key == "retention.ms" {
			see("retention", *config.Value)
		}
	}
	_, err = admin.DeleteTopic(ctx, topic)
	check(err)
	settle()
	listed, err := admin.ListTopics(ctx)
	check(err)
	see("still listed", listed.Has(topic))
}

func adminKafkaGo(bootstrap []string, topic string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	client := &kafka.Client{Addr: kafka.TCP(bootstrap...)}
	// A Client answers Metadata from its cache; a Conn asks.
	conn, err := kafka.DialContext(ctx, "tcp", bootstrap[0])
	check(err)
	defer conn.Close()
	partitions := func() (count int) {
		listed, err := conn.ReadPartitions()
		check(err)
		for _, partition := range listed {
			if partition.Topic == topic {
				count++
			}
		}
		return count
	}
	created, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic: topic, NumPartitions: 3, ReplicationFactor: 2,
		ConfigEntries: []kafka.ConfigEntry{{ConfigName: "retention.ms", ConfigValue: "3600000"}}}}})
	check(err)
	check(created.Errors[topic])
	settle()
	see("partitions", partitions())
	configs, err := client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"retention.ms"}}}})
	check(err)
	see("retention", configs.Resources[0].ConfigEntries[0].ConfigValue)
	_, err = client.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{topic}})
	check(err)
	settle()
	see("still listed", partitions() > 0)
}
