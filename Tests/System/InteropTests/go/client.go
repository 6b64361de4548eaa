// SPDX-License-Identifier: Apache-2.0

// A client with grpc-go, as its makers ship it, that asks much of one connection:
//
//	client HOST:PORT TLS-NAME PROFILE calls PATH COUNT     so many calls, 16 at a time
//	client HOST:PORT TLS-NAME PROFILE file PATH BYTES      writes a file of so many bytes, and reads it back
//	client HOST:PORT TLS-NAME PROFILE cancel PATH COUNT    cancels so many calls, while others go on
//	client HOST:PORT TLS-NAME PROFILE refused PATH COUNT   begins so many uploads at a time, none of which is taken
//	client HOST:PORT TLS-NAME PROFILE options PATH BYTES   compresses, sends much metadata, sets deadlines, and uses both
//	                                                       directions of a stream, with a file of so many bytes
//	client HOST:PORT TLS-NAME PROFILE stopping PATH PID    reads the file while the process of this number stops
//
// Each prints a line, and fails when the connection did not last.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	blocktree "example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const pieceByteCount = 64 << 10

type client struct {
	files blocktree.FilesystemServiceClient
	path  string
	count int
	// Of all calls.
	options []grpc.CallOption
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 7 {
		log.Fatal("usage: client HOST:PORT TLS-NAME PROFILE calls|file|cancel|refused|options|stopping PATH COUNT")
	}
	count, err := strconv.Atoi(os.Args[6])
	check(err)
	var connections int32
	connection, err := grpc.Dial(
		os.Args[1], grpc.WithTransportCredentials(transportCredentials(os.Args[2], os.Args[3])), window(os.Args[4]),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			atomic.AddInt32(&connections, 1)
			return (&net.Dialer{}).DialContext(ctx, "tcp", address)
		}))
	check(err)
	defer connection.Close()
	client := client{blocktree.NewFilesystemServiceClient(connection), os.Args[5], count, nil}
	run := map[string]func() error{
		"calls": client.calls, "file": client.file, "cancel": client.cancel, "refused": client.refused,
		"options": client.withOptions, "stopping": client.whileStopping,
	}[os.Args[4]]
	if run == nil {
		log.Fatalf("there is no %q", os.Args[4])
	}
	check(run())
	// When the process has stopped, the client tries to reach it again.
	if connections != 1 && os.Args[4] != "stopping" {
		log.Fatalf("%d connections were needed", connections)
	}
	fmt.Println(os.Args[4], client.path, count)
}

// window gives a fixed window to the commands that begin a download while data is arriving. Debian's grpc-go has a
// race: if it enlarges its window while a stream begins, it refuses data that it has asked for, with "unexpected EOF".
// Its makers have fixed that in https://github.com/grpc/grpc-go/pull/5494.
func window(command string) grpc.DialOption {
	if command == "cancel" || command == "options" || command == "stopping" {
		return grpc.WithInitialWindowSize(1 << 20)
	}
	return grpc.EmptyDialOption{}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func transportCredentials(name string, profile string) credentials.TransportCredentials {
	identity, err := tls.LoadX509KeyPair(filepath.Join(profile, "credential.pem"), filepath.Join(profile, "key.pem"))
	check(err)
	root, err := os.ReadFile(filepath.Join(profile, "root.pem"))
	check(err)
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(root) {
		log.Fatal("root.pem has no certificate")
	}
	return credentials.NewTLS(&tls.Config{ServerName: name, RootCAs: roots, Certificates: []tls.Certificate{identity}})
}

// atOnce calls body with each number below count, so many at a time, and returns the first error.
func atOnce(count int, width int, body func(int) error) error {
	var next int32 = -1
	var group sync.WaitGroup
	failures := make(chan error, width)
	for i := 0; i < width; i++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for number := int(atomic.AddInt32(&next, 1)); number < count; number = int(atomic.AddInt32(&next, 1)) {
				if err := body(number); err != nil {
					failures <- err
					return
				}
			}
		}()
	}
	group.Wait()
	close(failures)
	return <-failures
}

func (c client) stat() error {
	_, err := c.files.Stat(context.Background(), &blocktree.StatRequest{Path: c.path})
	return err
}

func (c client) calls() error {
	return atOnce(c.count, 16, func(int) error { return c.stat() })
}

// fill writes the content of a piece: numbers that do not repeat.
func fill(piece []byte, number int) {
	state := uint64(number)*0x9e3779b97f4a7c15 + 1
	for i := range piece {
		state ^= state << 13
		state ^= state >> 7
		state ^= state << 17
		piece[i] = byte(state)
	}
}

func (c client) file() error {
	stream, err := c.files.Write(context.Background(), c.options...)
	if err != nil {
		return err
	}
	header := &blocktree.WriteHeader{Path: c.path, WriteMode: blocktree.WriteMode_WRITE_MODE_CREATE}
	if err := stream.Send(&blocktree.WriteRequest{Header: header}); err != nil {
		return err
	}
	piece := make([]byte, pieceByteCount)
	for start := 0; start < c.count; start += pieceByteCount {
		fill(piece, start)
		part := piece[:min(pieceByteCount, c.count-start)]
		if err := stream.Send(&blocktree.WriteRequest{Data: part}); err == io.EOF {
			break // The answer has the error.
		} else if err != nil {
			return err
		}
	}
	if err := stream.Send(&blocktree.WriteRequest{TotalByteCount: uint64(c.count)}); err != nil && err != io.EOF {
		return err
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		return fmt.Errorf("writing: %w", err)
	}
	return c.read()
}

// read reads the whole file and compares it.
func (c client) read() error {
	stream, err := c.files.Read(context.Background(), &blocktree.ReadRequest{Path: c.path}, c.options...)
	if err != nil {
		return err
	}
	return c.compare(stream)
}

// compare reads the rest of a file from its beginning.
func (c client) compare(stream blocktree.FilesystemService_ReadClient) error {
	expected := make([]byte, pieceByteCount)
	position := 0
	for {
		answer, err := stream.Recv()
		if err == io.EOF {
			break
		} else if err != nil {
			return fmt.Errorf("reading at %d: %w", position, err)
		}
		for data := answer.Data; len(data) > 0; {
			offset := position % pieceByteCount
			if offset == 0 {
				fill(expected, position)
			}
			count := min(len(data), pieceByteCount-offset)
			if !bytes.Equal(data[:count], expected[offset:offset+count]) {
				return fmt.Errorf("other content at %d", position)
			}
			data = data[count:]
			position += count
		}
	}
	if position != c.count {
		return fmt.Errorf("%d bytes were read", position)
	}
	return nil
}

func (c client) cancel() error {
	// One that is under way all the time, and takes no more than the window while the others are cancelled.
	going, err := c.files.Read(context.Background(), &blocktree.ReadRequest{Path: c.path})
	if err != nil {
		return err
	}
	first, err := going.Recv()
	if err != nil {
		return err
	}
	err = atOnce(c.count, 200, func(number int) error {
		if number%10 == 0 {
			if err := c.stat(); err != nil {
				return fmt.Errorf("a call that goes on: %w", err)
			}
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		stream, err := c.files.Read(ctx, &blocktree.ReadRequest{Path: c.path})
		if err != nil {
			return err
		}
		// Some before there is an answer.
		if number%2 == 0 {
			if _, err := stream.Recv(); err != nil {
				return fmt.Errorf("a call that is cancelled later: %w", err)
			}
		}
		cancel()
		for err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != codes.Canceled {
			return fmt.Errorf("a cancelled call: %w", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	byteCount := len(first.Data)
	for {
		answer, err := going.Recv()
		if err == io.EOF {
			break
		} else if err != nil {
			return fmt.Errorf("the call that went on, at %d: %w", byteCount, err)
		}
		byteCount += len(answer.Data)
	}
	if uint64(byteCount) != first.Info.Size {
		return fmt.Errorf("the call that went on ended at %d", byteCount)
	}
	return c.stat()
}

func (c client) refused() error {
	piece := make([]byte, pieceByteCount)
	err := atOnce(c.count, 200, func(int) error {
		stream, err := c.files.Write(context.Background())
		if err != nil {
			return err
		}
		header := &blocktree.WriteHeader{Path: c.path, WriteMode: blocktree.WriteMode_WRITE_MODE_CREATE}
		// It goes on until it hears of the refusal.
		for err = stream.Send(&blocktree.WriteRequest{Header: header}); err == nil; {
			err = stream.Send(&blocktree.WriteRequest{Data: piece})
		}
		_, err = stream.CloseAndRecv()
		if status.Code(err) != codes.AlreadyExists {
			return fmt.Errorf("a refused upload: %w", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.stat(); err != nil {
		return errors.New("afterwards: " + err.Error())
	}
	return nil
}

func (c client) withOptions() error {
	c.options = []grpc.CallOption{grpc.UseCompressor(gzip.Name)}
	if err := c.file(); err != nil {
		return fmt.Errorf("compressed: %w", err)
	}
	c.options = nil

	// One that is under way meanwhile.
	going, err := c.files.Read(context.Background(), &blocktree.ReadRequest{Path: c.path})
	if err != nil {
		return err
	}
	for _, count := range []int{12_000, 200_000} {
		ctx := metadata.AppendToOutgoingContext(context.Background(), "large", strings.Repeat("x", count))
		if _, err := c.files.Stat(ctx, &blocktree.StatRequest{Path: c.path}); (err == nil) != (count < 16_000) {
			return fmt.Errorf("%d bytes of metadata: %w", count, err)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	late, err := c.files.Write(ctx)
	if err != nil {
		return err
	}
	if _, err := late.CloseAndRecv(); status.Code(err) != codes.DeadlineExceeded && status.Code(err) != codes.InvalidArgument {
		return fmt.Errorf("a call without a message: %w", err)
	}
	slow, err := c.files.Session(ctx)
	if err != nil {
		return err
	}
	if _, err := slow.Recv(); status.Code(err) != codes.DeadlineExceeded {
		return fmt.Errorf("a deadline: %w", err)
	}

	if err := c.session(); err != nil {
		return fmt.Errorf("a session: %w", err)
	}
	return c.compare(going)
}

// session asks and is answered in turns, over one stream.
func (c client) session() error {
	stream, err := c.files.Session(context.Background())
	if err != nil {
		return err
	}
	for id := uint64(1); id <= 100; id++ {
		stat := &blocktree.FilesystemOperation_Stat{Stat: &blocktree.StatRequest{Path: c.path}}
		operation := &blocktree.FilesystemOperation{Id: id, Operation: stat}
		request := &blocktree.FilesystemServiceSessionRequest{Operations: []*blocktree.FilesystemOperation{operation}}
		if err := stream.Send(request); err != nil {
			return err
		}
		answer, err := stream.Recv()
		if err != nil {
			return err
		}
		if len(answer.Results) != 1 || answer.Results[0].Id != id || answer.Results[0].GetFailure() != nil {
			return fmt.Errorf("answer %d is %v", id, answer)
		}
	}
	if err := stream.CloseSend(); err != nil {
		return err
	}
	if _, err := stream.Recv(); err != io.EOF {
		return fmt.Errorf("the end is %w", err)
	}
	return nil
}

func (c client) whileStopping() error {
	pid := c.count
	info, err := c.files.Stat(context.Background(), &blocktree.StatRequest{Path: c.path})
	if err != nil {
		return err
	}
	c.count = int(info.Info.Size)
	var streams []blocktree.FilesystemService_ReadClient
	for i := 0; i < 8; i++ {
		stream, err := c.files.Read(context.Background(), &blocktree.ReadRequest{Path: c.path})
		if err != nil {
			return err
		}
		// The process has begun to serve it when it answers.
		if _, err := stream.Header(); err != nil {
			return err
		}
		streams = append(streams, stream)
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		return err
	}
	for number, stream := range streams {
		if err := c.compare(stream); err != nil {
			return fmt.Errorf("stream %d: %w", number, err)
		}
	}
	if err := c.stat(); status.Code(err) != codes.Unavailable {
		return fmt.Errorf("a call that came too late: %w", err)
	}
	return nil
}

func min(a int, b int) int {
	if a < b {
		return a
	}
	return b
}
