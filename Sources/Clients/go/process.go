// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
)

const (
	// dialTimeout is how long one address may take to accept a TCP connection.
	dialTimeout = 5 * time.Second
	// addressCountMax is how many addresses of a process are tried.
	addressCountMax = 16
	// receiveByteCountMax is more than any answer has.
	receiveByteCountMax = 16 << 20
)

// A process is one that the client may call, with the connections to it, if it has been called.
type process struct {
	path    string
	profile *profile
	pool    *connectionPool
	memory  *memory
	trust   *knownTrust
	checks  *newsChecks
	relays  func(*process) []*process
	// The dialResult of each net.Conn, until grpc-go asks for its handshake.
	dialled sync.Map
	// Whether the caller has chosen the addresses.
	isFixed bool

	mutex     sync.Mutex
	addresses []string
	// The alert by which the process's TLS refuses the caller, if the last connection ended so.
	refusal error
	// Why the last attempt to connect failed, and what to do.
	failure string
}

// learn notes addresses. New ones come first, as the process may have moved.
func (p *process) learn(addresses []string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.isFixed || len(addresses) == 0 {
		return
	}
	merged := append([]string(nil), addresses...)
	for _, former := range p.addresses {
		if !contains(merged, former) {
			merged = append(merged, former)
		}
	}
	if len(merged) > addressCountMax {
		merged = merged[:addressCountMax]
	}
	p.addresses = merged
}

// connection returns the connection for calls of a class.
func (p *process) connection(class callClass) grpc.ClientConnInterface {
	return pooledConnection{p.pool, class}
}

// connect returns a new connection.
func (p *process) connect() (*nodeConnection, error) {
	retries := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	gate := &proofGate{process: p, turn: make(chan struct{}, 1)}
	return newNodeConnection(
		p.path, gate, p.dial,
		grpc.WithPerRPCCredentials(gate),
		grpc.WithTransportCredentials(&refusalCredentials{p.profile.transportCredentials(p.path), p, gate}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retries, MinConnectTimeout: 4 * dialTimeout}),
		// Notices a machine that is gone, and a process that hangs.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
		grpc.WithStatsHandler(requestCounter{}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(receiveByteCountMax)),
	)
}

// keyIn returns the key with which the process has made a TLS handshake.
func (p *process) keyIn(info credentials.AuthInfo) nodeKey {
	key := nodeKey{path: p.path}
	if secured, ok := info.(credentials.TLSInfo); ok && len(secured.State.PeerCertificates) > 0 {
		key.keyID = keyIDOf(secured.State.PeerCertificates[0])
	}
	return key
}

func (p *process) knownAddresses() []string {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.addresses
}

// dial returns a TCP connection whose handshake has succeeded: to an address, or else through a relay.
func (p *process) dial(ctx context.Context, _ string) (net.Conn, error) {
	p.refused(nil)
	relays, relayPaths := map[string]*process{}, []string{}
	for _, relay := range p.relays(p) {
		relays[relay.path], relayPaths = relay, append(relayPaths, relay.path)
	}
	var direct atomic.Pointer[dialResult]
	routes := func() []string { return append(append([]string(nil), p.knownAddresses()...), relayPaths...) }
	result := raceAddresses(ctx, routes, func(ctx context.Context, route string) dialResult {
		if relay := relays[route]; relay != nil {
			return p.dialThrough(ctx, relay)
		}
		result := p.dialAddress(ctx, route)
		direct.Store(&result)
		return result
	})
	isRelayed := relays[result.address] != nil
	if result.err != nil {
		if other := direct.Load(); isRelayed && other != nil {
			result.err = fmt.Errorf("%v; through %s: %v", other.err, result.address, result.err)
		}
		p.failed(result.err.Error())
		return nil, result.err
	}
	p.failed("")
	if !isRelayed {
		p.prefer(result.address)
		p.memory.noteReached(endpoint{p.path, result.address})
	}
	p.dialled.Store(result.plain, result)
	return result.plain, nil
}

func (p *process) dialThrough(ctx context.Context, relay *process) dialResult {
	result := dialResult{address: relay.path}
	if result.plain, result.err = dialTunnel(ctx, relay, p.path); result.err == nil {
		p.secure(ctx, &result)
	}
	return result
}

// secure performs the handshake on the result's connection, and closes the connection if that fails.
func (p *process) secure(ctx context.Context, result *dialResult) {
	security, name := p.profile.transportCredentials(p.path), tlsName(p.profile.domain, p.path)
	if result.secured, result.info, result.err = security.ClientHandshake(ctx, name, result.plain); result.err != nil {
		result.plain.Close()
	}
}

// dialAddress includes the handshake, because a forwarded port can accept connections that lead nowhere.
func (p *process) dialAddress(ctx context.Context, address string) dialResult {
	result, start := dialResult{address: address}, time.Now()
	result.plain, result.err = (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
	if result.err == nil {
		if p.secure(ctx, &result); result.err == nil {
			return result
		}
	} else if len(p.relays(p)) == 0 {
		result.err = fmt.Errorf("%v; start it, or run 'btrpc forward %s' if it is behind NAT", result.err, p.path)
	}
	if errors.As(result.err, &x509.HostnameError{}) {
		result.err = errors.New(
			"another node or domain answers at " + address + "; correct the address, or use the profile of that domain")
	}
	if ctx.Err() != context.Canceled {
		p.memory.noteUnreachable(address, time.Since(start))
	}
	return result
}

// prefer makes the next dial begin with an address.
func (p *process) prefer(address string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	var others []string
	for _, one := range p.addresses {
		if one != address {
			others = append(others, one)
		}
	}
	p.addresses = append([]string{address}, others...)
}

func (p *process) failed(failure string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.failure = failure
}

// unreachable says why there is no connection. It takes what grpc-go says if the client does not know better.
func (p *process) unreachable(otherwise string) string {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.failure != "" {
		otherwise = p.failure
	}
	return "cannot reach " + p.path + ": " + otherwise
}

// refusalNow returns an error if the process does not take the caller's credential.
func (p *process) refusalNow() *Error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.refusal == nil {
		return nil
	}
	return &Error{
		Code: codes.Unauthenticated, Reason: reasonCredentialRefused,
		Message: p.path + " refuses the credential, which was replaced or removed, or has expired: " + p.refusal.Error(),
	}
}

func (p *process) refused(err error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.refusal = err
}

// refusalCredentials hands the handshake of a dial to grpc-go, and notes why a process ends the connection. In TLS 1.3,
// the client's side of the handshake is over by then, and grpc-go says only that the connection was closed.
type refusalCredentials struct {
	credentials.TransportCredentials
	process *process
	gate    *proofGate
}

func (c *refusalCredentials) ClientHandshake(
	_ context.Context, _ string, connection net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	value, _ := c.process.dialled.LoadAndDelete(connection)
	result, isKnown := value.(dialResult)
	if !isKnown {
		return nil, nil, errors.New("the connection has had no handshake")
	}
	c.gate.last.Store(nil)
	c.process.trust.with(func() { c.process.trust.links[result.plain] = c.process.keyIn(result.info) })
	return &refusalConnection{result.secured, result.plain, c.process}, result.info, nil
}

func (c *refusalCredentials) Clone() credentials.TransportCredentials {
	return &refusalCredentials{c.TransportCredentials.Clone(), c.process, c.gate}
}

type refusalConnection struct {
	net.Conn
	plain   net.Conn
	process *process
}

func (c *refusalConnection) Close() error {
	c.process.trust.with(func() { delete(c.process.trust.links, c.plain) })
	return c.Conn.Close()
}

func (c *refusalConnection) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	var alert *net.OpError
	if errors.As(err, &alert) && alert.Op == "remote error" {
		c.process.refused(alert)
	}
	return count, err
}
