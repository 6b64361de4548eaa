// SPDX-License-Identifier: Apache-2.0

//go:build etcd

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"strconv"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	valueByteCount = 4096
	keyCount       = 1000
)

var (
	patience    = flag.Int("patience", 50, "milliseconds that an operation may take with gap")
	authority   = flag.String("ca", "", "the certificate that members are trusted by")
	certificate = flag.String("certificate", "", "of this client")
	key         = flag.String("key", "", "of this client")

	value = string(noise(valueByteCount))
)

// For Blocktree, btbench generates these loads itself.
var ownOperations = map[string]func(*load) any{
	"leader": func(l *load) any { return map[string]int{"leader": leader(l.clients[0], l.endpoints)} },
	"fill": func(l *load) any {
		prepare(keyCount, func(number int) error { return put(context.Background(), l.clients[0], number) })
		return result{Operations: keyCount, Latencies: []int{}}
	},
	"put": func(l *load) any { return l.run(put) },
	"get": func(l *load) any { return l.run(get) },
	"gap": gap,
}

type client struct{ *clientv3.Client }

func connect(endpoints []string) client {
	security, err := security(*authority, *certificate, *key)
	check(err)
	var members []string
	for _, address := range endpoints {
		members = append(members, "https://"+address)
	}
	connected, err := clientv3.New(clientv3.Config{Endpoints: members, TLS: security, DialTimeout: 5 * time.Second})
	check(err)
	return client{connected}
}

func (client) makeDirectory(context.Context, string, ...string) {}

func (c client) write(ctx context.Context, directory string, names, versions []string, data []byte) ([]string, error) {
	var checks []clientv3.Cmp
	for i, version := range versions {
		revision, _ := strconv.ParseInt(version, 10, 64)
		checks = append(checks, clientv3.Compare(clientv3.ModRevision(directory+"/"+names[i]), "=", revision))
	}
	var steps []clientv3.Op
	for _, name := range names {
		steps = append(steps, clientv3.OpPut(directory+"/"+name, string(data)))
	}
	response, err := c.Txn(ctx).If(checks...).Then(steps...).Commit()
	if err != nil {
		return nil, err
	} else if !response.Succeeded {
		return nil, errors.New("a comparison has failed")
	}
	written := make([]string, len(names))
	for i := range written {
		written[i] = strconv.FormatInt(response.Header.Revision, 10)
	}
	return written, nil
}

func (c client) read(ctx context.Context, directory string, names []string) (byteCount int, err error) {
	var reads []clientv3.Op
	for _, name := range names {
		reads = append(reads, clientv3.OpGet(directory+"/"+name))
	}
	response, err := c.Txn(ctx).Then(reads...).Commit()
	if err != nil {
		return 0, err
	}
	for _, one := range response.Responses {
		for _, pair := range one.GetResponseRange().Kvs {
			byteCount += len(pair.Value)
		}
	}
	return byteCount, nil
}

func put(ctx context.Context, client client, number int) error {
	_, err := client.Put(ctx, keyName(number), value)
	return err
}

// A linearizable read, which is etcd's default.
func get(ctx context.Context, client client, number int) error {
	response, err := client.Get(ctx, keyName(number))
	if err == nil && (len(response.Kvs) != 1 || len(response.Kvs[0].Value) != valueByteCount) {
		return errors.New("that is not what was put")
	}
	return err
}

// One writer, and the longest time between two puts that succeeded, or from the last one to the end.
func gap(l *load) any {
	all := result{Latencies: []int{}}
	var last time.Time
	start := time.Now()
	for number := 0; time.Since(start) < l.duration; number++ {
		begun := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(*patience)*time.Millisecond)
		err := put(ctx, l.clients[0], number)
		cancel()
		if err != nil {
			all.Failures++
			time.Sleep(time.Millisecond)
			continue
		}
		now := time.Now()
		all.count(now.Sub(begun))
		if !last.IsZero() {
			all.GapMilliseconds = math.Max(all.GapMilliseconds, float64(now.Sub(last))/1e6)
		}
		last = now
	}
	all.GapMilliseconds = math.Max(all.GapMilliseconds, float64(time.Since(last))/1e6)
	all.Seconds = time.Since(start).Seconds()
	return all
}

// The index of the member that leads; -1 when they do not agree, or not all of them answer.
func leader(client client, members []string) int {
	found := -1
	var id uint64
	for index, member := range members {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		status, err := client.Status(ctx, "https://"+member)
		cancel()
		if err != nil || status.Leader == 0 || (id != 0 && status.Leader != id) {
			return -1
		}
		id = status.Leader
		if status.Header.MemberId == id {
			found = index
		}
	}
	return found
}

func security(authority, certificate, key string) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(certificate, key)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(authority)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s holds no certificate", authority)
	}
	return &tls.Config{RootCAs: pool, Certificates: []tls.Certificate{pair}}, nil
}

func keyName(number int) string { return fmt.Sprintf("key-%07d", number%keyCount) }
