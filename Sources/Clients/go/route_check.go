// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"path"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/metadata"
)

const (
	// roundsPerRouteCheck is how often all nodes of a home cluster must fail before each route check.
	roundsPerRouteCheck = 5
	// routeCheckTimeout is how long a route check delays an operation while the cluster above is unreachable.
	routeCheckTimeout = 2 * time.Second
)

var errSiteExists = errors.New("the site still serves the path")

// checkRoute asks the cluster above a home cluster who serves the path now, because the nodes in the profile may have
// been removed. If another cluster does, it withdraws the home cluster, and returns true.
func (s *search) checkRoute(ctx context.Context) bool {
	site := s.cluster.directory
	if !s.cluster.isHome || s.isForeign || s.only != nil || site == "/" || !isWithin(s.path, site) {
		return false
	}
	above := s.clusterAbove(ctx)
	if above == nil {
		return false
	}
	inside := s.path
	if inside == site {
		// The parent cluster always answers for the directory itself, and redirects only for names in it.
		inside += "/-"
	}
	ctx, cancel := context.WithTimeout(ctx, routeCheckTimeout)
	defer cancel()
	check := &search{
		client: s.client, operation: operation{path: inside, isRepeatable: true}, cluster: above,
		asked: map[*process]bool{},
	}
	err := check.run(ctx, func(a *attempt) error {
		if a.isFinal = a.cluster.directory == site; a.isFinal {
			return errSiteExists
		}
		_, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).Stat(ctx, &blocktreev1.StatRequest{Path: a.path})
		// Do not wait for a connection to the site.
		a.isFinal = err != nil && newError(err).Reason == reasonRedirected && newError(err).Metadata["directory"] == site
		return err
	})
	if err != nil && newError(err).Reason != reasonNotFound {
		return false
	}
	s.cluster.setWithdrawn(true)
	return true
}

// clusterAbove returns a cluster above that of the search; nil if none is known, and no connected node names one.
func (s *search) clusterAbove(ctx context.Context) *cluster {
	site := s.cluster.directory
	if site == "/" {
		return nil
	} else if above := s.client.route(path.Dir(site)); isBelow(site, above.directory) {
		return above
	}
	ctx, cancel := context.WithTimeout(ctx, routeCheckTimeout)
	defer cancel()
	for _, node := range s.cluster.all() {
		if node.pool.isConnected() {
			if to := newError(askForWayUp(ctx, node, path.Dir(site))).redirect; to != nil && isBelow(site, to.directory) {
				return s.client.learn(to.directory, to.processes, to.lifetime)
			}
		}
	}
	return nil
}

// askForWayUp asks a node for the nodes that serve a path outside its directory. It names only a directory above the
// node, and returns a redirect, or another error.
func askForWayUp(ctx context.Context, node *process, outside string) error {
	scope := commonPath([]string{path.Dir(node.path), path.Clean("/" + outside)})
	request := &blocktreev1.FindRequest{Scope: scope, Service: "filesystem", Kind: blocktreev1.FindKind_FIND_KIND_NEAREST}
	// The caller's metadata could pass the call on to an exposed server.
	ctx = metadata.NewOutgoingContext(ctx, nil)
	answer, err := blocktreev1.NewDiscoveryServiceClient(node.connection(shortCall)).Find(ctx, request)
	if err != nil {
		return err
	}
	others := answer.GetRedirect()
	// A caller with the credential of a process may get the answer from the node's cache.
	if found := answer.GetFound(); found != nil {
		others = &blocktreev1.Redirect{Directory: found.Directory, LifetimeMs: found.LifetimeMs}
		for _, one := range found.Processes {
			if path.Dir(one.Path) == found.Directory {
				address := &blocktreev1.ProcessAddress{Path: one.Path, Addresses: one.Addresses}
				others.Processes = append(others.Processes, address)
			}
		}
	}
	if len(others.GetProcesses()) > 0 && isBelow(path.Dir(node.path), others.Directory) {
		return redirectedAnswer(others)
	}
	return newForeignError(node.path)
}
