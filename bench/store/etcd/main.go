// Load for an etcd cluster: `load ENDPOINTS put|get|lock CALLERS SECONDS` prints JSON. So does `load ENDPOINTS watch WATCHERS`,
// which puts a key that so many clients watch. With the ENDPOINTS `bare`, a server in this process answers at once.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

func main() {
	callers, _ := strconv.Atoi(os.Args[3])
	endpoints := os.Args[1]
	if endpoints == "bare" {
		endpoints = serveBare()
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(endpoints, ","), DialTimeout: 5 * time.Second})
	if err != nil {
		panic(err)
	}
	defer client.Close()
	if os.Args[2] == "watch" {
		watch(client, callers)
		return
	}
	seconds, _ := strconv.ParseFloat(os.Args[4], 64)
	call := caller(client, os.Args[2])
	caller(client, "put")("key-0") // connects, and writes what is read
	began, end := time.Now(), time.Now().Add(time.Duration(seconds*1e9))
	taken := make([][]float64, callers)
	var group sync.WaitGroup
	for number := range taken {
		group.Add(1)
		go func() {
			defer group.Done()
			key := fmt.Sprintf("key-%d", number)
			for now := time.Now(); now.Before(end); now = time.Now() {
				call(key)
				taken[number] = append(taken[number], float64(time.Since(now).Microseconds()))
			}
		}()
	}
	group.Wait()
	elapsed := time.Since(began).Seconds()
	var all []float64
	for _, some := range taken {
		all = append(all, some...)
	}
	sort.Float64s(all)
	json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"per_second": float64(len(all)) / elapsed,
		"p50_us":     all[len(all)/2],
		"p99_us":     all[len(all)*99/100],
	})
}

// locker takes and releases a lock. All locks share one session, so none waits for a lease.
func locker(client *clientv3.Client) func(key string) {
	session, err := concurrency.NewSession(client)
	if err != nil {
		panic(err)
	}
	return func(key string) {
		mutex := concurrency.NewMutex(session, key)
		if err := mutex.Lock(context.Background()); err != nil {
			panic(err)
		}
		if err := mutex.Unlock(context.Background()); err != nil {
			panic(err)
		}
	}
}

func caller(client *clientv3.Client, mode string) func(key string) {
	if mode == "lock" {
		return locker(client)
	}
	value := strings.Repeat("x", 100)
	return func(key string) {
		var err error
		if mode == "put" {
			_, err = client.Put(context.Background(), key, value)
		} else {
			_, err = client.Get(context.Background(), "key-0")
		}
		if err != nil {
			panic(err)
		}
	}
}

// watch measures the time from a put until the last watcher has got the event. Each has a stream of its own.
func watch(client *clientv3.Client, watchers int) {
	var told sync.WaitGroup
	told.Add(watchers)
	for number := range watchers {
		own := context.WithValue(context.Background(), number, nil)
		own = metadata.AppendToOutgoingContext(own, "watcher", strconv.Itoa(number))
		events := client.Watch(own, "watched", clientv3.WithCreatedNotify())
		<-events
		go func() {
			<-events
			told.Done()
		}()
	}
	began := time.Now()
	caller(client, "put")("watched")
	told.Wait()
	json.NewEncoder(os.Stdout).Encode(map[string]float64{"last_told_ms": float64(time.Since(began).Microseconds()) / 1000})
}

// bare stores nothing, so that the client and gRPC are the limit.
type bare struct{ pb.UnimplementedKVServer }

func (*bare) Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error) {
	return &pb.PutResponse{}, nil
}

func (*bare) Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) {
	return &pb.RangeResponse{}, nil
}

func serveBare() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, &bare{})
	go server.Serve(listener)
	return listener.Addr().String()
}
