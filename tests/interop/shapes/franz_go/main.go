// franz-go as a consumer of the tests: see ../__init__.py.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func shown(data []byte) string {
	if data == nil {
		return "null"
	}
	return hex.EncodeToString(data)
}

func main() {
	brokers, group, topics := strings.Split(os.Args[2], ","), os.Args[5], os.Args[6:]
	running, stop := context.WithCancel(context.Background())
	go func() {
		bufio.NewReader(os.Stdin).ReadByte()
		stop()
	}()
	level := kgo.ReadUncommitted()
	if os.Getenv("ISOLATION_LEVEL") == "read_committed" {
		level = kgo.ReadCommitted()
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(topics...),
		kgo.FetchIsolationLevel(level),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(running)
		if running.Err() != nil {
			return
		}
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			fmt.Println(r.Topic, r.Partition, r.Offset, r.Timestamp.UnixMilli(), shown(r.Key), shown(r.Value))
			if os.Getenv("PAUSES") != "" {
				client.PauseFetchTopics(topics...)
				client.ResumeFetchTopics(topics...)
			}
		})
	}
}
