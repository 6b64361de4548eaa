// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"path"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
)

// callTimeout is how long an answer may take if the context has no deadline.
const callTimeout = 10 * time.Second

// callTimeoutMax is how long a process waits for an answer at most.
const callTimeoutMax = 10 * time.Minute

// Call sends a message to a service that a program hosts in a directory, and returns the answer. Both have at most
// 1 MiB. The program gets the message at most once, so the call is not repeated once a process may have passed it on.
//
// The error has the reason NO_SUCH_SERVICE if no program hosts the service there, and MESSAGE_REFUSED if the program
// refuses the message: Metadata["refusal"] says why.
func (c *Client) Call(ctx context.Context, directory string, service string, data []byte) ([]byte, error) {
	return outgoing{scope: directory, service: service, data: data, isCall: true}.toDirectory(ctx, c)
}

// Send sends a message that wants no answer, and returns when the program has received it. Otherwise it is as Call.
func (c *Client) Send(ctx context.Context, directory string, service string, data []byte) error {
	_, err := outgoing{scope: directory, service: service, data: data}.toDirectory(ctx, c)
	return err
}

func milliseconds(duration time.Duration) uint32 {
	if duration > callTimeoutMax {
		duration = callTimeoutMax
	} else if duration < time.Millisecond {
		duration = time.Millisecond
	}
	return uint32(duration / time.Millisecond)
}

// An outgoing is a message to a service.
type outgoing struct {
	scope, service string
	// The only program that may get it; empty for any.
	actor  string
	data   []byte
	isCall bool
}

func (m outgoing) noSuchService() *Error {
	return &Error{
		Code: codes.NotFound, Reason: reasonNoSuchService, Message: "no program hosts the service " + m.service,
		Metadata: map[string]string{"scope": m.scope},
	}
}

// deliver makes one attempt at one process.
func (m outgoing) deliver(ctx context.Context, process *process) (data []byte, failure *Error, isSent bool) {
	var timeout uint32
	if deadline, isLimited := ctx.Deadline(); isLimited {
		timeout = milliseconds(time.Until(deadline))
	} else if m.isCall {
		timeout = milliseconds(callTimeout)
	}
	relay, payload := blocktreev1.NewRelayServiceClient(process.connection(longCall)), &blocktreev1.Payload{Data: m.data}
	var receiver peer.Peer
	var answer *blocktreev1.CallResponse
	var err error
	if m.isCall {
		answer, err = relay.Call(ctx, &blocktreev1.CallRequest{
			Scope: m.scope, Service: m.service, Actor: m.actor, Payload: payload, TimeoutMs: timeout,
		}, grpc.Peer(&receiver))
	} else {
		_, err = relay.Send(ctx, &blocktreev1.SendRequest{
			Scope: m.scope, Service: m.service, Actor: m.actor, Payload: payload, TimeoutMs: timeout,
		}, grpc.Peer(&receiver))
	}
	if isSent = receiver.Addr != nil; err != nil {
		failure = newError(err)
		failure.MayBeDone = isSent && failure.isOutcomeUnknown()
	}
	return answer.GetPayload().GetData(), failure, isSent
}

func (m outgoing) toDirectory(ctx context.Context, c *Client) ([]byte, error) {
	processes, err := c.members(ctx, m.scope)
	if err != nil {
		return nil, err
	}
	answer, failure, _ := m.toFirst(ctx, processes)
	if failure != nil {
		return nil, failure
	}
	return answer, nil
}

// toFirst tries each process, until one hosts the service. If isUndelivered, another directory may get the message.
func (m outgoing) toFirst(ctx context.Context, processes []*process) (data []byte, failure *Error, isUndelivered bool) {
	missing := m.noSuchService()
	for i := range processes {
		switch answer, failure, isSent := m.deliver(ctx, bringForward(ctx, processes[i:])); {
		case failure == nil:
			return answer, nil, false
		case failure.Reason == reasonNoSuchService, failure.lacksService():
		case failure.isTransient() && !isSent:
			// The service may be there.
			if !missing.isOutdated {
				missing = failure
			}
		default:
			return nil, failure, false
		}
	}
	// An outdated node may host the service, so a directory further up must not get the message.
	return nil, missing, !missing.isOutdated
}

// members finds the nodes in a directory that carry messages.
func (c *Client) members(ctx context.Context, directory string) ([]*process, error) {
	_, processes, err := c.find(ctx, directory, blocktreev1.FindKind_FIND_KIND_CONTAINED)
	return processes, err
}

// find returns the processes in or nearest to a scope, and their directory, which is empty if there are none.
//
// The call Find needs permission to read the scope, but a message does not. So after a refusal, find returns the
// processes that the profile or a redirect has named.
func (c *Client) find(ctx context.Context, scope string, kind blocktreev1.FindKind) (string, []*process, error) {
	directory, processes, err := c.ask(ctx, scope, kind)
	var refusal *Error
	if !errors.As(err, &refusal) || refusal.Code != codes.PermissionDenied {
		return directory, processes, err
	}
	// Every principal is redirected for a name below a site.
	_, _, _ = c.ask(ctx, path.Join(scope, "_"), kind)
	known := c.route(scope)
	if known.directory == scope || kind == blocktreev1.FindKind_FIND_KIND_NEAREST && isWithin(scope, known.directory) {
		return known.directory, known.all(), nil
	}
	return "", nil, err
}

// ask calls Find.
func (c *Client) ask(ctx context.Context, scope string, kind blocktreev1.FindKind) (string, []*process, error) {
	if !isClean(scope) {
		return "", nil, newScopeError(scope)
	}
	if len(c.Processes) > 0 && kind == blocktreev1.FindKind_FIND_KIND_CONTAINED {
		if err := c.begin(); err != nil {
			return "", nil, err
		}
		c.mutex.Lock()
		defer c.mutex.Unlock()
		// No others are dialled.
		return scope, c.cluster(scope).all(), nil
	}
	var found *blocktreev1.FoundProcesses
	isNearest := kind == blocktreev1.FindKind_FIND_KIND_NEAREST
	operation := operation{path: scope, subject: scope, isRepeatable: true, isFind: true, skipsSites: isNearest}
	err := c.perform(ctx, operation, func(a *attempt) error {
		request := &blocktreev1.FindRequest{Scope: scope, Kind: kind}
		var node peer.Peer
		answer, err := blocktreev1.NewDiscoveryServiceClient(a.ClientConn).Find(ctx, request, grpc.Peer(&node))
		if err != nil {
			// A storage-only node cannot check permissions, so waiting for it does not help.
			if isNearest && newError(err).Reason == reasonNotServing &&
				a.process.trust.admit(privacy{level: confidential}, a.process.keyIn(node.AuthInfo)) == verdictKeyless {
				return newRefusedError(a.process.path, verdictKeyless)
			}
			return err
		}
		for _, named := range []*blocktreev1.FoundProcesses{answer.GetRedirect().GetNearestAbove(), answer.GetFound()} {
			if isClean(named.GetDirectory()) && isWithin(scope, named.Directory) && (isNearest || named.Directory == scope) {
				found = named
			}
		}
		if others := answer.GetRedirect(); others != nil {
			return redirectedAnswer(others)
		}
		return nil
	})
	if err != nil {
		return "", nil, err
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	var processes []*process
	for _, one := range found.GetProcesses() {
		hasKeys := contains(one.Services, "filesystem")
		if !isClean(one.Path) || path.Dir(one.Path) != found.Directory || len(one.Addresses) == 0 ||
			!hasKeys && !contains(one.Services, "sector") {
			continue
		}
		// A storage-only node carries no messages, but it brings news, and relays connections.
		if process := c.process(Process{Path: one.Path, Addresses: one.Addresses}); hasKeys {
			processes = append(processes, process)
		}
	}
	return found.GetDirectory(), processes, nil
}
