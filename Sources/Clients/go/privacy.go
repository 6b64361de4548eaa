// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"path"
	"strings"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const findMethod = "/blocktree.v1.DiscoveryService/Find"

type privacyLevel int

const (
	// A confidential call has names, contents or messages.
	confidential privacyLevel = iota
	// An operational call needs only an unrevoked key.
	operational
	// An unrestricted call may go to any node.
	unrestricted
)

// A privacy is the kind of data that a call shows to the node that receives it.
type privacy struct {
	level privacyLevel
	paths []string
}

// levelOf returns the highest privacy that a gRPC method can have. Unknown services are exposed servers.
func levelOf(method string) privacyLevel {
	switch service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/"); service {
	case "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection",
		"blocktree.v1.LinkService", "blocktree.v1.InvitationService":
		return unrestricted
	case "blocktree.v1.DiscoveryService":
		if name == "GetNodeProof" {
			return unrestricted
		} else if name != "Find" {
			return operational
		}
	case "blocktree.v1.BackupService", "blocktree.v1.ClusterService", "blocktree.v1.MemberService",
		"blocktree.v1.RepairService", "blocktree.v1.SectorService", "blocktree.v1.SnapshotService":
		return operational
	}
	return confidential
}

// privacyOf returns the privacy of a call with these paths, at a node in a directory.
func privacyOf(method string, paths []string, directory string) privacy {
	// A node knows its own directory, and those above.
	if method == findMethod && len(filter(paths, func(scope string) bool { return !isWithin(directory, scope) })) == 0 {
		return privacy{level: operational}
	}
	return privacy{levelOf(method), paths}
}

// isForeignTo reports whether the call has a path that the nodes of a directory must not see.
func (p privacy) isForeignTo(directory string) bool {
	for _, one := range p.paths {
		if p.level == confidential && !isWithin(path.Clean("/"+one), directory) {
			return true
		}
	}
	return false
}

// shownPaths returns the paths in a request of the schema. An open file or an actor counts as its node's directory.
func shownPaths(request any) (paths []string) {
	switch request := request.(type) {
	case *blocktreev1.AddCredentialRequest:
		if len(request.GetRootSignature()) > 0 {
			return []string{"/"}
		} else if file := decodeCredential(request.GetCredential()); file != nil {
			return []string{file.path}
		}
	case proto.Message:
		return appendPaths(nil, request.ProtoReflect())
	}
	return nil
}

func appendPaths(paths []string, message protoreflect.Message) []string {
	isOperation := message.Descriptor().Name() == "FilesystemOperation"
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		add := func(value protoreflect.Value) {
			switch name := string(field.Name()); field.Kind() {
			case protoreflect.MessageKind:
				if isOperation || strings.HasPrefix(name, "known") || name == "header" || name == "operations" ||
					name == "addresses" {
					paths = appendPaths(paths, value.Message())
				}
			case protoreflect.StringKind:
				switch name {
				case "path", "existing", "from", "to", "source", "scope", "directory":
					paths = append(paths, value.String())
				case "open_file", "open_files", "actor", "actors":
					if node := nodeOf(value.String()); node != "" {
						paths = append(paths, path.Dir(node))
					}
				}
			}
		}
		if field.IsList() {
			for i := 0; i < value.List().Len(); i++ {
				add(value.List().Get(i))
			}
		} else if !field.IsMap() {
			add(value)
		}
		return true
	})
	return paths
}

// nodeOf returns the node of an open file or an actor, whose address is that path, "@" and numbers. It is empty for a
// malformed address, which any node can refuse.
func nodeOf(address string) string {
	if end := strings.LastIndex(address, "@"); end > 0 && isClean(address[:end]) {
		return address[:end]
	}
	return ""
}
