// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"path"
)

const (
	fileByteCount = 100
	// A snapshot reads snapshotFileCount of the readableFileCount files of its process.
	snapshotFileCount, readableFileCount = 10, 100
)

// directory returns a new directory, which all processes of the load share.
func (l *load) directory() string { return fmt.Sprintf("/bench/%d", l.at.UnixMilli()) }

func fileName(number int) string { return fmt.Sprintf("%d-%d", os.Getpid(), number) }

// transactions prepares two files for each worker, in these subdirectories. Its operation replaces both if both are
// unchanged.
func (l *load) transactions(first string, second string) operation {
	ctx, directory, data := context.Background(), l.directory(), noise(fileByteCount)
	l.clients[0].makeDirectory(ctx, directory, first, second)
	names, versions := make([][]string, l.inFlight), make([][]string, l.inFlight)
	create := func(worker int) (err error) {
		names[worker] = []string{path.Join(first, fileName(2*worker)), path.Join(second, fileName(2*worker+1))}
		versions[worker], err = l.clients[0].write(ctx, directory, names[worker], nil, data)
		return err
	}
	prepare(l.inFlight, create)
	return func(ctx context.Context, client client, number int) (err error) {
		worker := number % l.inFlight
		if versions[worker], err = client.write(ctx, directory, names[worker], versions[worker], data); err != nil {
			// The next transaction needs current versions.
			check(create(worker))
		}
		return err
	}
}

// snapshots prepares files, each by a write of its own. Its operation reads some of them by name, as of one moment.
func (l *load) snapshots() operation {
	ctx, directory, data := context.Background(), l.directory(), noise(fileByteCount)
	l.clients[0].makeDirectory(ctx, directory)
	names := make([]string, readableFileCount)
	prepare(len(names), func(number int) error {
		names[number] = fileName(number)
		_, err := l.clients[0].write(ctx, directory, names[number:number+1], nil, data)
		return err
	})
	return func(ctx context.Context, client client, number int) error {
		first := number * snapshotFileCount % readableFileCount
		byteCount, err := client.read(ctx, directory, names[first:first+snapshotFileCount])
		if err == nil && byteCount != snapshotFileCount*fileByteCount {
			err = fmt.Errorf("the snapshot has %d bytes", byteCount)
		}
		return err
	}
}
