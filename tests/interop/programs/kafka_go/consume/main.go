// kafka-go as a consumer of the tests: see ../../../shapes/__init__.py.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/segmentio/kafka-go"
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
	config := kafka.ReaderConfig{Brokers: brokers, GroupID: group, GroupTopics: topics}
	if os.Getenv("ISOLATION_LEVEL") == "read_committed" {
		config.IsolationLevel = kafka.ReadCommitted
	}
	reader := kafka.NewReader(config)
	defer reader.Close()
	for {
		m, err := reader.ReadMessage(running)
		if running.Err() != nil {
			return
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(m.Topic, m.Partition, m.Offset, m.Time.UnixMilli(), shown(m.Key), shown(m.Value))
	}
}
