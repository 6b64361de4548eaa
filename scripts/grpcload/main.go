// SPDX-License-Identifier: Apache-2.0

// grpcload calls another process of itself, or a btnode, by grpc-go over mutual TLS, and prints one JSON document about
// it. The benchmarks run both. scripts/install-grpc compiles it, with Debian's package of grpc-go.
package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"io/ioutil"
	"net"
	"os"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

const (
	// About what a read of one sector sends, and what it gets.
	questionByteCount = 32
	answerByteCount   = 4096
	// Large files travel in messages of this size, as from a node.
	chunkByteCount = 128 << 10

	method = "/bench.Blocks/Read"
	// The smallest call there is.
	smallMethod = "/bench.Blocks/Check"
	// Before each load, the same one for so long.
	warmUp   = 200 * time.Millisecond
	patience = 10 * time.Second
)

// The result of one run.
type result struct {
	// Calls that were answered; of a transfer, bytes.
	Count   int     `json:"count"`
	Seconds float64 `json:"seconds"`
}

func main() {
	address := flag.String("address", "", "host:port of the process that answers")
	plainAddress := flag.String("plain-address", "", "host:port at which to serve without TLS, too")
	scope := flag.String("scope", "", "of an exposed server")
	service := flag.String("service", "", "the name of an exposed server")
	operation := flag.String("operation", "serve", "serve; call, small; and of a btnode: health, stat, read, write, download, upload")
	size := flag.Int("size", 0, "of the file to upload or serve")
	name := flag.String("name", "", "of the process in TLS, where that is not its address")
	path := flag.String("path", "", "of a file; for write, of the directory for the new files")
	inFlight := flag.Int("in-flight", 1, "calls at the same time")
	milliseconds := flag.Int("milliseconds", 2000, "how long")
	calls := flag.Int64("calls", 0, "make exactly this many calls, without a warm-up or a time limit")
	authority := flag.String("ca", "", "the certificate that both sides are trusted by; none to call without TLS")
	certificate := flag.String("certificate", "", "of this process")
	key := flag.String("key", "", "of this process")
	flag.Parse()

	if *operation == "serve" {
		security, err := security(*authority, *certificate, *key, *name)
		check(err)
		serve(*address, *size, grpc.Creds(security))
		if *plainAddress != "" {
			serve(*plainAddress, *size)
		}
		fmt.Println("ready")
		select {}
	}
	question := field(1, []byte(*path))
	load := map[string]load{
		"call":  {method: method, question: noise(questionByteCount), answerByteCount: answerByteCount},
		"small": {method: smallMethod}, "health": {method: "/grpc.health.v1.Health/Check"},
		"stat":     {method: "/blocktree.v1.FilesystemService/Stat", question: question},
		"read":     {method: "/blocktree.v1.FilesystemService/Read", question: question, isStream: true, answerByteCount: answerByteCount},
		"download": {method: "/blocktree.v1.FilesystemService/Read", question: question, isStream: true},
		"upload":   {method: "/blocktree.v1.FilesystemService/Write", question: header(*path, modeReplace), uploadByteCount: *size},
		"write":    {method: "/blocktree.v1.FilesystemService/Write", question: field(2, noise(answerByteCount)), directory: *path},
	}[*operation]
	if load.method == "" {
		check(fmt.Errorf("there is no operation %q", *operation))
	}
	load.ctx = context.Background()
	if *service != "" {
		load.ctx = metadata.AppendToOutgoingContext(load.ctx, "blocktree-scope", *scope, "blocktree-service", *service)
	}
	transport := grpc.WithInsecure()
	if *authority != "" {
		security, err := security(*authority, *certificate, *key, *name)
		check(err)
		transport = grpc.WithTransportCredentials(security)
	}
	isTransfer := *operation == "download" || *operation == "upload"
	check(run(*address, transport, load, *inFlight, *calls, time.Duration(*milliseconds)*time.Millisecond, isTransfer))
}

// Values of the schema's WriteMode.
const (
	modeReplace = 1
	modeCreate  = 2
)

// field encodes a protobuf field that holds bytes, a string or a message.
func field(number byte, value []byte) []byte {
	return append(binary.AppendUvarint([]byte{number<<3 | 2}, uint64(len(value))), value...)
}

// header returns the first message of a write. It is permanent, so that repeated uploads do not fill the trash.
func header(path string, mode byte) []byte {
	const writeMode, permanent = 2 << 3, 12 << 3
	return field(1, append(field(1, []byte(path)), writeMode, mode, permanent, 1))
}

// A kind of call. Messages are bytes, so that decoding them takes the same for all.
type load struct {
	ctx      context.Context
	method   string
	question []byte
	isStream bool
	// An answer has at least so many bytes.
	answerByteCount int
	uploadByteCount int
	// If set, each call creates a file here, and question is the encoded data.
	directory string
}

// upload returns the number of bytes that were stored.
func (l load) upload(connection *grpc.ClientConn) (int, error) {
	stream, err := connection.NewStream(l.ctx, &grpc.StreamDesc{ClientStreams: true}, l.method)
	if err != nil {
		return 0, err
	}
	var piece []byte
	if l.uploadByteCount > 0 {
		piece = field(2, noise(chunkByteCount))
	}
	count := 0
	for err = stream.SendMsg(&l.question); err == nil && count < l.uploadByteCount; count += chunkByteCount {
		err = stream.SendMsg(&piece)
	}
	if err == nil && l.uploadByteCount > 0 {
		const totalByteCount = 4 << 3
		last := binary.AppendUvarint([]byte{totalByteCount}, uint64(count))
		_ = stream.SendMsg(&last)
	}
	// RecvMsg returns the cause of any failure.
	_ = stream.CloseSend()
	var answer []byte
	return count, stream.RecvMsg(&answer)
}

// call returns the number of bytes in the answer.
func (l load) call(connection *grpc.ClientConn) (int, error) {
	if l.directory != "" {
		l.question = append(header(fmt.Sprintf("%s/%x", l.directory, noise(8)), modeCreate), l.question...)
		return l.upload(connection)
	}
	if l.uploadByteCount > 0 {
		return l.upload(connection)
	}
	var answer []byte
	if !l.isStream {
		err := connection.Invoke(l.ctx, l.method, &l.question, &answer)
		return len(answer), err
	}
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	stream, err := connection.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, l.method)
	if err == nil {
		err = stream.SendMsg(&l.question)
	}
	if err == nil {
		err = stream.CloseSend()
	}
	count := 0
	for err == nil {
		err = stream.RecvMsg(&answer)
		if err == nil {
			count += len(answer)
		}
	}
	if err == io.EOF {
		err = nil
	}
	return count, err
}

// Hands over messages as they are.
type plain struct{}

func (plain) Marshal(value interface{}) ([]byte, error) { return *value.(*[]byte), nil }
func (plain) Unmarshal(data []byte, value interface{}) error {
	*value.(*[]byte) = data
	return nil
}
func (plain) Name() string   { return "proto" }
func (plain) String() string { return "proto" }

// Starts a server, which answers until the process is killed.
func serve(address string, fileByteCount int, options ...grpc.ServerOption) {
	answering := func(answer []byte) func(
		interface{}, context.Context, func(interface{}) error, grpc.UnaryServerInterceptor) (interface{}, error) {
		return func(_ interface{}, _ context.Context, decode func(interface{}) error, _ grpc.UnaryServerInterceptor) (
			interface{}, error) {
			var question []byte
			if err := decode(&question); err != nil {
				return nil, err
			}
			return &answer, nil
		}
	}
	server := grpc.NewServer(append(options, grpc.CustomCodec(plain{}))...)
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: "bench.Blocks",
		HandlerType: (*interface{})(nil),
		Methods: []grpc.MethodDesc{
			{MethodName: "Read", Handler: answering(noise(answerByteCount))},
			{MethodName: "Check", Handler: answering(nil)},
		},
	}, nil)
	chunk := field(2, noise(chunkByteCount))
	read := func(_ interface{}, stream grpc.ServerStream) error {
		var question []byte
		err := stream.RecvMsg(&question)
		for sent := 0; err == nil && sent < fileByteCount; sent += chunkByteCount {
			err = stream.SendMsg(&chunk)
		}
		return err
	}
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: "blocktree.v1.FilesystemService",
		HandlerType: (*interface{})(nil),
		Streams:     []grpc.StreamDesc{{StreamName: "Read", Handler: read, ServerStreams: true}},
	}, nil)
	listener, err := net.Listen("tcp", address)
	check(err)
	go func() { check(server.Serve(listener)) }()
}

func run(
	address string, transport grpc.DialOption, load load, inFlight int, calls int64, duration time.Duration,
	isTransfer bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	connection, err := grpc.DialContext(ctx, address, transport, grpc.WithBlock(),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(plain{})))
	if err != nil {
		return err
	}
	start := time.Now()
	if isTransfer {
		count, err := load.call(connection)
		if err != nil {
			return err
		}
		return json.NewEncoder(os.Stdout).Encode(result{Count: count, Seconds: time.Since(start).Seconds()})
	}
	proceeds := func() bool { return atomic.AddInt64(&calls, -1) >= 0 }
	if calls == 0 {
		if _, err := call(connection, load, inFlight, during(warmUp)); err != nil {
			return err
		}
		proceeds = during(duration)
	}
	start = time.Now()
	count, err := call(connection, load, inFlight, proceeds)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result{Count: count, Seconds: time.Since(start).Seconds()})
}

// during returns a function that is true until the duration has passed.
func during(duration time.Duration) func() bool {
	end := time.Now().Add(duration)
	return func() bool { return time.Now().Before(end) }
}

// A closed loop: each of those in flight calls again when it has its answer.
func call(connection *grpc.ClientConn, load load, inFlight int, proceeds func() bool) (int, error) {
	type outcome struct {
		count int
		err   error
	}
	outcomes := make(chan outcome)
	for worker := 0; worker < inFlight; worker++ {
		go func() {
			var own outcome
			for own.err == nil && proceeds() {
				byteCount := 0
				byteCount, own.err = load.call(connection)
				if own.err == nil && byteCount < load.answerByteCount {
					own.err = fmt.Errorf("an answer has %d bytes", byteCount)
				}
				own.count++
			}
			outcomes <- own
		}()
	}
	total := 0
	var failure error
	for worker := 0; worker < inFlight; worker++ {
		own := <-outcomes
		total += own.count
		if own.err != nil {
			failure = own.err
		}
	}
	return total, failure
}

func security(authority, certificate, key, name string) (credentials.TransportCredentials, error) {
	pair, err := tls.LoadX509KeyPair(certificate, key)
	if err != nil {
		return nil, err
	}
	text, err := ioutil.ReadFile(authority)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s holds no certificate", authority)
	}
	return credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13, ServerName: name,
	}), nil
}

func noise(count int) []byte {
	bytes := make([]byte, count)
	_, err := rand.Read(bytes)
	check(err)
	return bytes
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
