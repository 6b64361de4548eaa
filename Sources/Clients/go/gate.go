// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"path"
	"sync/atomic"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

const (
	proofMethod = "/blocktree.v1.DiscoveryService/GetNodeProof"
	// proofInterval is how long a connection does not ask a refused node for its proof again.
	proofInterval = 5 * time.Second
)

// A gate decides whether a connection carries a call.
type gate interface {
	// pass runs send, again if the node first had to prove its right to the call.
	pass(ctx context.Context, c *nodeConnection, call privacy, send func(context.Context) error) error
	// prove asks the node for its proof, unless it has just given one. It fails for a void node.
	prove(ctx context.Context, c *nodeConnection) error
}

// A proofGate applies the rule of nodeTrust to one connection. grpc-go reconnects by itself, perhaps to another key. So
// the gate decides as the call's credentials, which grpc-go requests after it has chosen the TLS connection, and before
// it sends anything.
type proofGate struct {
	process *process
	// Holds a value while a proof is requested.
	turn chan struct{}
	// Nil after each handshake.
	last atomic.Pointer[proofResult]
}

type proofResult struct {
	time     time.Time
	standing verdict
}

// A gatedCall is the value of gatedCallKey in the context of a call.
type gatedCall struct {
	privacy
	// Set if the gate has refused the call. An error of grpc-go could also be the node's own.
	refusal atomic.Pointer[Error]
}

type gatedCallKey struct{}

// withoutRestriction is for the client's own questions to a node. It drops the caller's metadata, which could pass them
// on to an exposed server.
func withoutRestriction(ctx context.Context) context.Context {
	call := &gatedCall{privacy: privacy{level: unrestricted}}
	return context.WithValue(metadata.NewOutgoingContext(ctx, nil), gatedCallKey{}, call)
}

func (g *proofGate) RequireTransportSecurity() bool { return true }

func (g *proofGate) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	call, isGated := ctx.Value(gatedCallKey{}).(*gatedCall)
	if !isGated {
		return nil, newRefusedError(g.process.path, verdictUnproven)
	}
	request, _ := credentials.RequestInfoFromContext(ctx)
	if result := g.process.trust.admit(call.privacy, g.process.keyIn(request.AuthInfo)); result != verdictAccepted {
		call.refusal.Store(newRefusedError(g.process.path, result))
		return nil, call.refusal.Load()
	}
	return nil, nil
}

func (g *proofGate) pass(ctx context.Context, c *nodeConnection, call privacy, send func(context.Context) error) error {
	if call.level != unrestricted {
		if err := g.process.checks.beforeCall(ctx, g.process, call.level == confidential); err != nil {
			return err
		}
	}
	for hasAsked := false; ; hasAsked = true {
		gated := &gatedCall{privacy: call}
		err := send(context.WithValue(ctx, gatedCallKey{}, gated))
		if refusal := gated.refusal.Load(); err == nil || refusal == nil {
			return err
		} else if hasAsked {
			return refusal
		}
		// The cached facts may be outdated.
		if err := g.prove(ctx, c); err != nil {
			return err
		}
	}
}

func (g *proofGate) prove(ctx context.Context, c *nodeConnection) error {
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return newError(ctx.Err())
	}
	last := g.last.Load()
	if last == nil || time.Since(last.time) >= proofInterval {
		ctx = withoutRestriction(ctx)
		var sender peer.Peer
		proof := &blocktreev1.GetNodeProofResponse{}
		_, err := c.invokeAndCheck(ctx, proofMethod, &blocktreev1.GetNodeProofRequest{}, proof, grpc.Peer(&sender))
		if err != nil {
			return g.proofError(newError(err))
		}
		standing := g.process.trust.learn(proof, g.process.keyIn(sender.AuthInfo))
		last = &proofResult{time.Now(), standing}
		g.last.Store(last)
	}
	if last.standing != verdictAccepted {
		return newRefusedError(g.process.path, last.standing)
	}
	return nil
}

// proofError keeps a failure of GetNodeProof from looking like the answer to the call that waits for it.
func (g *proofGate) proofError(failure *Error) *Error {
	isLost := failure.Reason == "" &&
		contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled}, failure.Code)
	if isLost || failure.isOutdated || failure.Reason == reasonCredentialRefused {
		return failure
	}
	refusal := newRefusedError(g.process.path, verdictUnproven)
	refusal.Message += ": " + failure.Message
	return refusal
}

// callPrivacy returns the privacy of a call to a node. request is nil for a stream.
func callPrivacy(ctx context.Context, method string, request any, node string) privacy {
	if scope, isNamed := exposedScope(ctx); isNamed {
		return privacy{confidential, scope}
	} else if !isOfSchema(method) {
		return privacy{level: levelOf(method)}
	}
	return privacyOf(method, shownPaths(request), path.Dir(node))
}

// A confinedStream ends instead of sending a path that its node must not see.
type confinedStream struct {
	grpc.ClientStream
	node   string
	cancel context.CancelFunc
	// Whether the first answer ends the stream.
	isUnary bool
	// Why the stream was ended.
	refusal atomic.Pointer[Error]
}

func (s *confinedStream) SendMsg(message any) error {
	if (privacy{confidential, shownPaths(message)}).isForeignTo(path.Dir(s.node)) {
		s.refusal.Store(newForeignError(s.node))
		s.cancel()
	}
	if refusal := s.refusal.Load(); refusal != nil {
		return refusal
	}
	return s.ClientStream.SendMsg(message)
}

func (s *confinedStream) CloseSend() error {
	// grpc-go cancels asynchronously, so the end of an incomplete write could arrive first.
	if refusal := s.refusal.Load(); refusal != nil {
		return refusal
	}
	return s.ClientStream.CloseSend()
}

func (s *confinedStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if err != nil || s.isUnary {
		s.cancel()
	}
	if refusal := s.refusal.Load(); err != nil && refusal != nil {
		return refusal
	}
	return err
}
