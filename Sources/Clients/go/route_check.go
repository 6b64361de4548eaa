// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"path"
	"time"

	"example.org/blocktree/blocktreev1"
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
	above := s.client.route(path.Dir(site))
	if !isWithin(path.Dir(site), above.directory) {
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
