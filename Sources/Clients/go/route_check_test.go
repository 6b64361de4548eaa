// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"strings"
	"testing"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

// A parentProcess answers every Stat with one error.
type parentProcess struct {
	blocktreev1.UnimplementedFilesystemServiceServer
	answer error
}

func (p *parentProcess) Stat(context.Context, *blocktreev1.StatRequest) (*blocktreev1.StatResponse, error) {
	return nil, p.answer
}

func TestDecliningHomeIsLeftOnlyIfTheParentServes(t *testing.T) {
	missing := &Error{Code: codes.NotFound, Reason: reasonNotFound}
	back := &Error{
		Code: codes.FailedPrecondition, Reason: reasonRedirected, Metadata: map[string]string{"directory": "/site"},
	}
	for _, expected := range []struct {
		answer *Error
		cause  string
		// The clusters of the change's last attempt, and of the next operation.
		clusters string
	}{{missing, "REMOVED", "/ /"}, {missing, "", "/site /"}, {back, "REMOVED", "/site /site"}} {
		client, site := newScriptedClient(t, &parentProcess{answer: expected.answer}), newCluster("/site")
		site.isHome, site.processes = true, client.clusters["/"].all()
		client.clusters["/site"] = site
		s := &search{
			client: client, operation: operation{path: "/site/file", isChange: true, isRepeatable: true}, cluster: site,
			asked: map[*process]bool{},
		}
		must(t, s.run(limited(t), func(a *attempt) error {
			a.isSent = true
			if s.roundCount == roundsPerRouteCheck {
				return nil
			}
			metadata := map[string]string{"cause": expected.cause}
			return &Error{Code: codes.Unavailable, Reason: reasonNotServing, Metadata: metadata}
		}))
		clusters := strings.Join([]string{s.cluster.directory, client.route("/site/file").directory}, " ")
		if clusters != expected.clusters {
			t.Errorf("%+v: the clusters are %q", expected, clusters)
		}
	}
}
