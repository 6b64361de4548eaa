// SPDX-License-Identifier: Apache-2.0

//go:build !etcd

package main

import (
	"context"
	"flag"
	"path"

	"example.org/blocktree"
	"example.org/blocktree/blocktreev1"
	"google.golang.org/protobuf/proto"
)

var (
	profile    = flag.String("profile", "", "the folder of the client's profile")
	process    = flag.String("process", "", "the path of the node at the endpoints")
	keepsTrash = flag.Bool("trash", false, "whether replaced files go to the trash")
)

var ownOperations map[string]func(*load) any

type client struct{ *blocktree.Client }

func connect(endpoints []string) client {
	return client{&blocktree.Client{
		Profile: *profile, Processes: []blocktree.Process{{Path: *process, Addresses: endpoints}},
	}}
}

// makeDirectory gives the directory the trash rule of a new domain. The benchmark's domain has none.
func (c client) makeDirectory(ctx context.Context, directory string, subdirectories ...string) {
	check(c.MkdirAll(ctx, directory))
	rule := &blocktreev1.TrashRule{KeptSeconds: proto.Uint32(30 * 24 * 60 * 60)}
	request := &blocktreev1.SetAttributesRequest{Path: directory, Trash: rule}
	_, err := blocktreev1.NewFilesystemServiceClient(c).SetAttributes(ctx, request)
	check(err)
	for _, name := range subdirectories {
		check(c.MkdirAll(ctx, path.Join(directory, name)))
	}
}

func (c client) write(ctx context.Context, directory string, names, versions []string, data []byte) ([]string, error) {
	editor := c.With(blocktree.Permanent())
	if *keepsTrash {
		editor = c.With()
	}
	transaction := editor.Begin(ctx, directory)
	for i, token := range versions {
		transaction.RequireToken(names[i], token)
	}
	for _, name := range names {
		transaction.WriteFile(name, data)
	}
	return transaction.Commit()
}

func (c client) read(ctx context.Context, directory string, names []string) (byteCount int, err error) {
	snapshot, err := c.ReadFiles(ctx, directory, names...)
	if err != nil {
		return 0, err
	}
	for _, file := range snapshot.Files {
		byteCount += len(file.Data)
	}
	return byteCount, nil
}
