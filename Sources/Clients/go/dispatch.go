// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"path"
	"sync"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc/codes"
)

const (
	// searchedDirectoryCountMax limits the directories with processes in the search for the nearest host.
	searchedDirectoryCountMax = 64
	concurrentMessageCountMax = 32
	// listTimeout leaves time to ask another process. Each waits two seconds for the other ones.
	listTimeout = 8 * time.Second
)

// HostResult is the outcome of a message to all hosts of a service, for one of them.
type HostResult struct {
	// Process is the path of the process that the program is attached to.
	Process string
	// Actor is the address of the program. It is empty for a process that did not list its programs: these got no
	// message.
	Actor string
	// Data is the answer to a call.
	Data []byte
	// Err is nil after a success.
	Err error
}

// CallNearest is [Client.Call] in the closest directory at or above a path that has the service.
func (c *Client) CallNearest(ctx context.Context, scope string, service string, data []byte) ([]byte, error) {
	return outgoing{scope: scope, service: service, data: data, isCall: true}.toNearest(ctx, c)
}

// SendNearest is [Client.Send] in the closest directory at or above a path that has the service.
func (c *Client) SendNearest(ctx context.Context, scope string, service string, data []byte) error {
	_, err := outgoing{scope: scope, service: service, data: data}.toNearest(ctx, c)
	return err
}

// CallAll calls each program that hosts a service in a directory, at most once. Check the Err of each result: CallAll
// itself fails only if it has sent nothing, with the reason NO_SUCH_SERVICE if no program hosts the service.
func (c *Client) CallAll(ctx context.Context, directory string, service string, data []byte) ([]HostResult, error) {
	return outgoing{scope: directory, service: service, data: data, isCall: true}.toAll(ctx, c)
}

// SendAll is [Client.CallAll] for a message without a reply.
func (c *Client) SendAll(ctx context.Context, directory string, service string, data []byte) ([]HostResult, error) {
	return outgoing{scope: directory, service: service, data: data}.toAll(ctx, c)
}

func (m outgoing) toNearest(ctx context.Context, c *Client) ([]byte, error) {
	missing, scope := m.noSuchService(), m.scope
	for i := 0; i < searchedDirectoryCountMax; i++ {
		directory, processes, err := c.find(ctx, scope, blocktreev1.FindKind_FIND_KIND_NEAREST)
		var outage *Error
		if errors.As(err, &outage) && outage.skippedSite != "" {
			if !outage.isKeyless() {
				missing = outage
			}
			scope = path.Dir(outage.skippedSite)
			continue
		} else if err != nil {
			return nil, err
		} else if directory == "" {
			break
		}
		m.scope = directory
		answer, failure, isUndelivered := m.toFirst(ctx, processes)
		if failure == nil {
			return answer, nil
		} else if !isUndelivered {
			return nil, failure
		} else if failure.Reason != reasonNoSuchService {
			missing = failure
		}
		if directory == "/" {
			break
		}
		scope = path.Dir(directory)
	}
	return nil, missing
}

func (m outgoing) toAll(ctx context.Context, c *Client) ([]HostResult, error) {
	if m.service == "" {
		return nil, newInvalidError("the service has no name")
	}
	processes, err := c.members(ctx, m.scope)
	if err != nil {
		return nil, err
	}
	lister, listed, err := m.listHosts(ctx, processes)
	if err != nil {
		return nil, err
	}
	var results []HostResult
	for _, host := range listed.Hosts {
		if host.Kind == blocktreev1.ServiceKind_SERVICE_KIND_MESSAGES {
			results = append(results, HostResult{Process: host.Process, Actor: host.Actor})
		}
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, concurrentMessageCountMax)
	for i := range results {
		slots <- struct{}{}
		running.Add(1)
		go func(host *HostResult) {
			defer running.Done()
			host.Data, host.Err = m.toHost(ctx, host, processes, lister)
			<-slots
		}(&results[i])
	}
	running.Wait()
	for _, process := range listed.UnlistedProcesses {
		results = append(results, HostResult{Process: process, Err: unreachable(process + " did not list its programs")})
	}
	if len(results) == 0 {
		return nil, m.noSuchService()
	}
	return results, nil
}

func (m outgoing) listHosts(
	ctx context.Context, processes []*process,
) (*process, *blocktreev1.ListHostsResponse, error) {
	request, failure := &blocktreev1.ListHostsRequest{Scope: m.scope, Service: m.service}, m.noSuchService()
	var outdated outdatedNodes
	for i := range processes {
		process := bringForward(ctx, processes[i:])
		limited, cancel := context.WithTimeout(ctx, listTimeout)
		listed, err := blocktreev1.NewRelayServiceClient(process.connection(shortCall)).ListHosts(limited, request)
		cancel()
		if err == nil {
			return process, listed, nil
		}
		if failure = newError(err); failure.Code == codes.PermissionDenied || failure.Code == codes.InvalidArgument {
			return nil, nil, failure
		}
		outdated.note(process, failure)
	}
	return nil, nil, outdated.explain(failure)
}

// toHost delivers the message to one program. If its process cannot be dialled, lister forwards the message.
func (m outgoing) toHost(ctx context.Context, host *HostResult, processes []*process, lister *process) ([]byte, error) {
	m.actor = host.Actor
	route := []*process{lister}
	for _, own := range processes {
		if own.path == host.Process && own != lister {
			route = []*process{own, lister}
		}
	}
	for _, process := range route {
		answer, failure, isSent := m.deliver(ctx, process)
		if failure == nil {
			return answer, nil
		}
		isNotForwarded := process.path != host.Process && failure.Reason == reasonNoSuchActor
		if (isSent || failure.isOutdated || !failure.isTransient()) && !isNotForwarded {
			return nil, failure
		}
	}
	return nil, unreachable("cannot reach " + host.Process)
}

func unreachable(message string) *Error {
	return &Error{Code: codes.Unavailable, Reason: reasonPeerUnreachable, Message: message}
}
