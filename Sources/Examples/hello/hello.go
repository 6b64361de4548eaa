// SPDX-License-Identifier: Apache-2.0

// go run hello.go unix:SOCKET DIRECTORY
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"path"
	"sort"
	"strings"

	v1 "example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, directory := context.Background(), os.Args[2]
	connection := must(grpc.Dial(os.Args[1], grpc.WithInsecure()))
	files, file := v1.NewFilesystemServiceClient(connection), path.Join(directory, "hello.txt")

	reports := must(files.Watch(ctx, &v1.WatchRequest{Path: directory}))
	must(reports.Recv()) // After the first report, the watch misses no change.

	write := must(files.Write(ctx))
	// If Send fails, CloseAndRecv returns the cause.
	_ = write.Send(&v1.WriteRequest{Header: &v1.WriteHeader{Path: file}, Data: []byte("hello")})
	must(write.CloseAndRecv())

	var content []byte
	parts := must(files.Read(ctx, &v1.ReadRequest{Path: file}))
	for part, err := parts.Recv(); err != io.EOF; part, err = parts.Recv() {
		content = append(content, must(part, err).Data...)
	}
	fmt.Println("read:", string(content))

	var names []string
	for _, entry := range must(files.List(ctx, &v1.ListRequest{Path: directory})).Entries {
		names = append(names, entry.Name)
	}
	sort.Strings(names)
	fmt.Println("listed:", strings.Join(names, " "))
	fmt.Println("changed:", must(reports.Recv()).Events[0].Path)

	message := &v1.CallRequest{Scope: directory, Service: "shout", Payload: &v1.Payload{Data: []byte("hello")}}
	fmt.Println("answer:", string(must(v1.NewRelayServiceClient(connection).Call(ctx, message)).Payload.Data))
}
