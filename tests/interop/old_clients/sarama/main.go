// Sarama as a program of the tests: see ../__init__.py. Its first argument is the version of Kafka
// that Sarama is told to expect, or "default".
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/Shopify/sarama"
	"github.com/xdg-go/scram"
)

var codecs = map[string]sarama.CompressionCodec{
	"none":   sarama.CompressionNone,
	"gzip":   sarama.CompressionGZIP,
	"snappy": sarama.CompressionSnappy,
	"lz4":    sarama.CompressionLZ4,
	"zstd":   sarama.CompressionZSTD,
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

type scramClient struct {
	hash scram.HashGeneratorFcn
	*scram.ClientConversation
}

func (s *scramClient) Begin(user, password, authzID string) error {
	s.ClientConversation = must(s.hash.NewClient(user, password, authzID)).NewConversation()
	return nil
}

func configure(version, mechanism, password string) *sarama.Config {
	config := sarama.NewConfig()
	if version != "default" {
		config.Version = must(sarama.ParseKafkaVersion(version))
	}
	if mechanism != "none" {
		sasl := &config.Net.SASL
		sasl.Enable, sasl.User, sasl.Password = true, "alice", password
		sasl.Mechanism = sarama.SASLMechanism(mechanism)
		hash := scram.SHA256
		if mechanism == sarama.SASLTypeSCRAMSHA512 {
			hash = scram.SHA512
		}
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{hash: hash} }
	}
	return config
}

func encoded(text string) sarama.Encoder {
	if text == "null" {
		return nil
	}
	return sarama.ByteEncoder(must(hex.DecodeString(text)))
}

func shown(data []byte) string {
	if data == nil {
		return "null"
	}
	return hex.EncodeToString(data)
}

func produce(brokers []string, config func() *sarama.Config) {
	producers := map[string]sarama.SyncProducer{}
	input := string(must(io.ReadAll(os.Stdin)))
	for _, paragraph := range strings.Split(strings.TrimSpace(input), "\n\n") {
		var messages []*sarama.ProducerMessage
		for _, line := range strings.Split(paragraph, "\n") {
			words := strings.Split(line, " ")
			messages = append(messages, &sarama.ProducerMessage{
				Topic:     words[1],
				Partition: int32(must(strconv.Atoi(words[2]))),
				Timestamp: time.UnixMilli(must(strconv.ParseInt(words[3], 10, 64))),
				Key:       encoded(words[4]),
				Value:     encoded(words[5]),
			})
		}
		codec, _, _ := strings.Cut(paragraph, " ")
		if producers[codec] == nil {
			own := config()
			own.Producer.Compression = codecs[codec]
			own.Producer.Partitioner = sarama.NewManualPartitioner
			own.Producer.Return.Successes = true
			producers[codec] = must(sarama.NewSyncProducer(brokers, own))
		}
		if err := producers[codec].SendMessages(messages); err != nil {
			log.Fatal(err.(sarama.ProducerErrors)[0])
		}
		for _, message := range messages {
			fmt.Println(message.Offset)
		}
	}
}

type printer struct{ group sarama.ConsumerGroup }

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (p printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		fmt.Println(m.Topic, m.Partition, m.Offset, m.Timestamp.UnixMilli(), shown(m.Key), shown(m.Value))
		session.MarkMessage(m, "")
		if os.Getenv("PAUSES") != "" {
			p.group.PauseAll()
			p.group.ResumeAll()
		}
	}
	return nil
}

func consume(brokers []string, config *sarama.Config, name string, topics []string) {
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if os.Getenv("ISOLATION_LEVEL") == "read_committed" {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	group := must(sarama.NewConsumerGroup(brokers, name, config))
	running, stop := context.WithCancel(context.Background())
	go func() {
		bufio.NewReader(os.Stdin).ReadByte()
		stop()
	}()
	for running.Err() == nil {
		must(0, group.Consume(running, topics, printer{group}))
	}
	must(0, group.Close())
}

func main() {
	sarama.Logger = log.Default()
	version, words := os.Args[1], os.Args[2:]
	brokers := strings.Split(words[1], ",")
	config := func() *sarama.Config { return configure(version, words[2], words[3]) }
	if words[0] == "produce" {
		produce(brokers, config)
	} else {
		consume(brokers, config(), words[4], words[5:])
	}
}
