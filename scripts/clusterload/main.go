// SPDX-License-Identifier: Apache-2.0

// clusterload keeps a cluster busy over mutual TLS, and prints one JSON document about it. btbench runs it.
// scripts/install-etcd compiles it twice: with our Go package, and with the tag "etcd" and etcd's own client. The two
// need different releases of protobuf, so one program cannot have both.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/grpclog"
)

const warmUpCount = 20

type load struct {
	endpoints []string
	clients   []client
	inFlight  int
	duration  time.Duration
	// When to begin, for several processes that do so together.
	at time.Time
}

// An operation gets numbers that do not repeat during the measurement. Modulo inFlight, a number is that of its worker.
type operation func(ctx context.Context, client client, number int) error

func main() {
	endpoints := flag.String("endpoints", "", "host:port of each member, with commas between")
	name := flag.String("operation", "", "transact, transactAcross, snapshot; for etcd also fill, put, get, gap, leader")
	inFlight := flag.Int("in-flight", 1, "operations at the same time")
	connections := flag.Int("connections", 1, "connections that they are spread over")
	milliseconds := flag.Int("milliseconds", 2000, "how long")
	at := flag.Int64("at", 0, "milliseconds since 1970 before which nothing is measured")
	flag.Parse()
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))

	work := &load{
		endpoints: strings.Split(*endpoints, ","), inFlight: *inFlight,
		duration: time.Duration(*milliseconds) * time.Millisecond, at: time.UnixMilli(*at),
	}
	for i := 0; i < *connections; i++ {
		work.clients = append(work.clients, connect(work.endpoints))
	}
	switch *name {
	case "transact":
		print(work.run(work.transactions("", "")))
	case "transactAcross":
		print(work.run(work.transactions("a", "b")))
	case "snapshot":
		print(work.run(work.snapshots()))
	default:
		perform, isKnown := ownOperations[*name]
		if !isKnown {
			check(fmt.Errorf("the operation %q does not exist", *name))
		}
		print(perform(work))
	}
}

// prepare calls a function for each number below count, with 32 in flight.
func prepare(count int, do func(number int) error) {
	const workerCount = 32
	var workers sync.WaitGroup
	for worker := 0; worker < workerCount; worker++ {
		workers.Add(1)
		go func(worker int) {
			defer workers.Done()
			for number := worker; number < count; number += workerCount {
				check(do(number))
			}
		}(worker)
	}
	workers.Wait()
}

// The result of one run. Latencies are counted in classes of 1 %: class i has those up to 1.01^i microseconds.
type result struct {
	Operations       int     `json:"operations"`
	Failures         int     `json:"failures"`
	Seconds          float64 `json:"seconds"`
	ProcessorSeconds float64 `json:"processorSeconds"`
	Latencies        []int   `json:"latencies"`
	GapMilliseconds  float64 `json:"gapMilliseconds"`
}

// A closed loop: each of those in flight begins the next operation when its last one has been answered.
func (l *load) run(do operation) result {
	for _, client := range l.clients {
		for number := 0; number < warmUpCount; number++ {
			check(do(context.Background(), client, number))
		}
	}
	time.Sleep(time.Until(l.at))
	var lock sync.Mutex
	all := result{Latencies: []int{}}
	var workers sync.WaitGroup
	processor := processorSeconds()
	start := time.Now()
	end := start.Add(l.duration)
	for worker := 0; worker < l.inFlight; worker++ {
		workers.Add(1)
		go func(worker int) {
			defer workers.Done()
			var own result
			client := l.clients[worker%len(l.clients)]
			for number := worker; ; number += l.inFlight {
				begun := time.Now()
				if begun.After(end) {
					break
				}
				if err := do(context.Background(), client, number); err != nil {
					own.Failures++
				} else {
					own.count(time.Since(begun))
				}
			}
			lock.Lock()
			defer lock.Unlock()
			all.add(own)
		}(worker)
	}
	workers.Wait()
	all.Seconds = time.Since(start).Seconds()
	all.ProcessorSeconds = processorSeconds() - processor
	return all
}

func (r *result) count(latency time.Duration) {
	class := int(math.Ceil(math.Log(math.Max(float64(latency)/1e3, 1)) / math.Log(1.01)))
	for len(r.Latencies) <= class {
		r.Latencies = append(r.Latencies, 0)
	}
	r.Latencies[class]++
	r.Operations++
}

func (r *result) add(other result) {
	r.Operations += other.Operations
	r.Failures += other.Failures
	for len(r.Latencies) < len(other.Latencies) {
		r.Latencies = append(r.Latencies, 0)
	}
	for class, count := range other.Latencies {
		r.Latencies[class] += count
	}
}

func noise(byteCount int) []byte {
	bytes := make([]byte, byteCount)
	_, err := rand.Read(bytes)
	check(err)
	return bytes
}

// The processor time that this process has used so far.
func processorSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func print(value interface{}) { check(json.NewEncoder(os.Stdout).Encode(value)) }

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
