// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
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
	timeout := callTimeout
	if deadline, isLimited := ctx.Deadline(); isLimited {
		timeout = time.Until(deadline)
	}
	request := &blocktreev1.CallRequest{
		Scope: directory, Service: service, Payload: &blocktreev1.Payload{Data: data}, TimeoutMs: milliseconds(timeout),
	}
	var answer *blocktreev1.CallResponse
	err := c.message(ctx, directory, service, func(a *attempt) error {
		var receiver peer.Peer
		var err error
		answer, err = blocktreev1.NewRelayServiceClient(a.ClientConn).Call(ctx, request, grpc.Peer(&receiver))
		a.isSent = receiver.Addr != nil
		return err
	})
	return answer.GetPayload().GetData(), err
}

// Send sends a message that wants no answer, and returns when the program has received it. Otherwise it is as Call.
func (c *Client) Send(ctx context.Context, directory string, service string, data []byte) error {
	request := &blocktreev1.SendRequest{Scope: directory, Service: service, Payload: &blocktreev1.Payload{Data: data}}
	if deadline, isLimited := ctx.Deadline(); isLimited {
		request.TimeoutMs = milliseconds(time.Until(deadline))
	}
	return c.message(ctx, directory, service, func(a *attempt) error {
		var receiver peer.Peer
		_, err := blocktreev1.NewRelayServiceClient(a.ClientConn).Send(ctx, request, grpc.Peer(&receiver))
		a.isSent = receiver.Addr != nil
		return err
	})
}

func milliseconds(duration time.Duration) uint32 {
	if duration > callTimeoutMax {
		duration = callTimeoutMax
	} else if duration < time.Millisecond {
		duration = time.Millisecond
	}
	return uint32(duration / time.Millisecond)
}

// message tries each process of a directory, until one hosts the service.
func (c *Client) message(ctx context.Context, directory string, service string, try func(*attempt) error) error {
	processes, err := c.members(ctx, directory)
	if err != nil {
		return err
	}
	missing := &Error{
		Code: codes.NotFound, Reason: reasonNoSuchService, Message: "no program hosts the service " + service,
		Metadata: map[string]string{"scope": directory},
	}
	for _, process := range processes {
		attempt := &attempt{ClientConn: process.connection(longCall)}
		err := try(attempt)
		if err == nil {
			return nil
		}
		failure := newError(err)
		switch {
		case failure.Reason == reasonNoSuchService, failure.isUnknownCall():
		case failure.isTransient() && !attempt.isSent:
			// The service may be there.
			missing = failure
		default:
			failure.MayBeDone = attempt.isSent && failure.isOutcomeUnknown()
			return failure
		}
	}
	return missing
}

// members finds the processes in a directory.
func (c *Client) members(ctx context.Context, directory string) ([]*process, error) {
	if !isClean(directory) {
		return nil, &Error{
			Code: codes.InvalidArgument, Reason: "INVALID_PATH", Message: "the directory must be a path such as /site",
			Metadata: map[string]string{"path": directory},
		}
	}
	if len(c.Processes) > 0 {
		if err := c.begin(); err != nil {
			return nil, err
		}
		c.mutex.Lock()
		defer c.mutex.Unlock()
		// No others are dialled.
		return c.cluster(directory).all(), nil
	}
	var found *blocktreev1.FoundProcesses
	// The credentials of a directory's processes are stored by the cluster above it.
	operation := operation{path: path.Dir(directory), subject: directory, isRepeatable: true}
	err := c.perform(ctx, operation, func(a *attempt) error {
		request := &blocktreev1.FindRequest{Scope: directory, Kind: blocktreev1.FindKind_FIND_KIND_CONTAINED}
		answer, err := blocktreev1.NewDiscoveryServiceClient(a.ClientConn).Find(ctx, request)
		if err != nil {
			return err
		}
		if others := answer.GetRedirect(); others != nil {
			return redirectedAnswer(others)
		}
		found = answer.GetFound()
		return nil
	})
	if err != nil {
		return nil, err
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	var processes []*process
	for _, one := range found.GetProcesses() {
		if isClean(one.Path) && len(one.Addresses) > 0 {
			processes = append(processes, c.process(Process{Path: one.Path, Addresses: one.Addresses}))
		}
	}
	return processes, nil
}
