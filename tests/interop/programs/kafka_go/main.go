// Copies the topic "input" to "output" with segmentio/kafka-go, after some administration.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func administer(ctx context.Context, client *kafka.Client) {
	made, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic: "managed", NumPartitions: 2, ReplicationFactor: 3,
		ConfigEntries: []kafka.ConfigEntry{
			{ConfigName: "max.message.bytes", ConfigValue: "104857600"},
			{ConfigName: "unclean.leader.election.enable", ConfigValue: "true"},
		},
	}}})
	must(err)
	must(made.Errors["managed"])
	grown, err := client.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{
		Topics: []kafka.TopicPartitionsConfig{{Name: "managed", Count: 4}},
	})
	must(err)
	must(grown.Errors["managed"])
	// This request ends with a surplus byte.
	rules, err := client.DescribeACLs(ctx, &kafka.DescribeACLsRequest{Filter: kafka.ACLFilter{
		ResourceTypeFilter: kafka.ResourceTypeAny, ResourcePatternTypeFilter: kafka.PatternTypeAny,
		Operation: kafka.ACLOperationTypeAny, PermissionType: kafka.ACLPermissionTypeAny,
	}})
	must(err)
	if !errors.Is(rules.Error, kafka.SecurityDisabled) {
		must(rules.Error)
	}
}

func main() {
	ctx, brokers := context.Background(), strings.Split(os.Args[1], ",")
	administer(ctx, &kafka.Client{Addr: kafka.TCP(brokers...), Timeout: time.Minute})
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: "copy", Topic: "input"})
	writer := &kafka.Writer{
		Addr: kafka.TCP(brokers...), Topic: "output", AllowAutoTopicCreation: true,
		RequiredAcks: kafka.RequireAll, BatchSize: 1,
	}
	for {
		message, err := reader.FetchMessage(ctx)
		must(err)
		copied := kafka.Message{Key: message.Key, Value: message.Value}
		// The library reports a topic as unknown while it is being created.
		for attempt := 0; ; attempt++ {
			err = writer.WriteMessages(ctx, copied)
			if !errors.Is(err, kafka.UnknownTopicOrPartition) || attempt == 100 {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		must(err)
		must(reader.CommitMessages(ctx, message))
	}
}
