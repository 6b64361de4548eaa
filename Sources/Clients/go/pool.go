// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
)

const (
	// callCountMax and anonymousCallCountMax are how many calls a process accepts at a time on one connection.
	callCountMax          = 256
	anonymousCallCountMax = 32
	// overflowCountMax is how many connections to one process carry only long calls.
	overflowCountMax = 8
)

// A callClass decides which connection carries a call.
type callClass int

const (
	// A shortCall ends by itself, so others can queue behind it.
	shortCall callClass = iota
	// A longCall lasts as long as a program wants: a watch, a stream, a message, or the wait for a lock.
	longCall
	// A leaseCall keeps a lock, and must not queue behind other work.
	leaseCall
)

// A connectionPool has the connections to one process, and opens each at its first use. Long calls take at most half of
// the first connection, and then overflow to further ones. The last connection is for leases.
type connectionPool struct {
	connect func() (*nodeConnection, error)
	// Holds a value for each long call.
	longCalls chan struct{}

	mutex       sync.Mutex
	connections [1 + overflowCountMax + 1]*nodeConnection
	// How many more long calls each connection takes.
	freeCounts [1 + overflowCountMax]int
	isClosed   bool
}

func newConnectionPool(connect func() (*nodeConnection, error), isAnonymous bool) *connectionPool {
	limit := callCountMax
	if isAnonymous {
		limit = anonymousCallCountMax
	}
	pool := &connectionPool{connect: connect, longCalls: make(chan struct{}, limit/2+overflowCountMax*limit)}
	for i := range pool.freeCounts {
		pool.freeCounts[i] = limit
	}
	pool.freeCounts[0] = limit / 2
	return pool
}

// acquire returns a connection for one call, and a function to run when the call has ended.
func (p *connectionPool) acquire(ctx context.Context, class callClass) (*nodeConnection, func(), error) {
	index, release := 0, func() {}
	switch class {
	case leaseCall:
		index = len(p.connections) - 1
	case longCall:
		var err error
		if index, err = p.reserve(ctx); err != nil {
			return nil, nil, err
		}
		release = func() { p.release(index) }
	}
	connection, err := p.connection(index)
	if err != nil {
		release()
		return nil, nil, err
	}
	return connection, release, nil
}

// reserve waits until a connection has room for a long call, and returns its index.
func (p *connectionPool) reserve(ctx context.Context) (int, error) {
	var timeout <-chan time.Time
	if _, isLimited := ctx.Deadline(); !isLimited {
		timer := time.NewTimer(patience)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case p.longCalls <- struct{}{}:
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-timeout:
		return 0, &Error{
			Code: codes.ResourceExhausted, Reason: reasonLimitReached,
			Message: fmt.Sprintf("the client has %d open files, watches and waiting calls: end some", cap(p.longCalls)),
		}
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	index := 0
	for p.freeCounts[index] == 0 {
		index++
	}
	p.freeCounts[index]--
	return index, nil
}

func (p *connectionPool) release(index int) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.freeCounts[index]++
	<-p.longCalls
}

func (p *connectionPool) connection(index int) (*nodeConnection, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.isClosed {
		return nil, newClosedError()
	}
	var err error
	if p.connections[index] == nil {
		p.connections[index], err = p.connect()
	}
	return p.connections[index], err
}

// prove asks the process for its proof. Without a connection it opens one only for that, because grpc-go would keep
// dialling a process that is down.
func (p *connectionPool) prove(ctx context.Context) (err error) {
	p.mutex.Lock()
	connection := p.connections[0]
	p.mutex.Unlock()
	if connection == nil {
		if connection, err = p.connect(); err != nil {
			return err
		}
		defer connection.Close()
	}
	return connection.gate.prove(ctx, connection)
}

func (p *connectionPool) isConnected() bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.connections[0] != nil && p.connections[0].GetState() == connectivity.Ready
}

// awaitDial connects, and reports whether the dial has succeeded or failed before the context ended.
func (p *connectionPool) awaitDial(ctx context.Context) bool {
	connection, err := p.connection(0)
	if err != nil {
		return true
	}
	// Releases of grpc-go without this method reconnect by themselves.
	if idle, ok := any(connection.ClientConn).(interface{ Connect() }); ok {
		idle.Connect()
	}
	for _, state := range []connectivity.State{connectivity.Idle, connectivity.Connecting} {
		if !connection.WaitForStateChange(ctx, state) {
			return false
		}
	}
	return true
}

func (p *connectionPool) close() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.isClosed = true
	for _, connection := range p.connections {
		if connection != nil {
			connection.Close()
		}
	}
}

// A pooledConnection makes calls of one class over the connections of a pool.
type pooledConnection struct {
	pool  *connectionPool
	class callClass
}

func (c pooledConnection) Invoke(
	ctx context.Context, method string, request, answer interface{}, options ...grpc.CallOption,
) error {
	connection, release, err := c.pool.acquire(ctx, c.class)
	if err != nil {
		return err
	}
	defer release()
	return connection.Invoke(ctx, method, request, answer, options...)
}

func (c pooledConnection) NewStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	connection, release, err := c.pool.acquire(ctx, c.class)
	if err != nil {
		return nil, err
	}
	stream, err := connection.NewStream(ctx, description, method, options...)
	if err != nil {
		release()
		return nil, err
	}
	if c.class == longCall {
		ended := stream.Context().Done()
		go func() {
			<-ended
			release()
		}()
	}
	return stream, nil
}
