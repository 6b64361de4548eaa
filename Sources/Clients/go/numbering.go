// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"sync/atomic"
	"time"

	"example.org/blocktree/blocktreev1"
)

const (
	// disuseMax is how long a session may go unused. A process forgets the oldest ones.
	disuseMax = 10 * time.Minute
	// sequenceWindow is the distance from the newest operation of a session at which a process refuses older ones.
	sequenceWindow = 1024
)

// A numbering gives operations ids, so that a process performs each once, however often the client sends it. It begins
// a new session before a running operation would become too old for its own.
type numbering struct {
	// Holds one value while no goroutine uses the fields below.
	turn     chan struct{}
	session  *session
	sequence uint64
	used     time.Time
}

type session struct {
	id []byte
	// Whether the cluster has forgotten the session.
	isLost atomic.Bool
	// By sequence number, modulo the window.
	isRunning [sequenceWindow]atomic.Bool
}

func newNumbering() numbering {
	numbering := numbering{turn: make(chan struct{}, 1)}
	numbering.turn <- struct{}{}
	return numbering
}

// next returns an id that was not used before, and its session. It calls open if it needs a new session. The caller
// must pass the id to finish when the operation has ended.
func (n *numbering) next(ctx context.Context, open func() ([]byte, error)) (*blocktreev1.OperationId, *session, error) {
	select {
	case <-n.turn:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	defer func() { n.turn <- struct{}{} }()
	if n.session == nil || n.session.isLost.Load() || time.Since(n.used) > disuseMax ||
		n.session.isRunning[(n.sequence+1)%sequenceWindow].Load() {
		id, err := open()
		if err != nil {
			return nil, nil, err
		}
		n.session, n.sequence = &session{id: id}, 0
	}
	n.used = time.Now()
	n.sequence++
	n.session.isRunning[n.sequence%sequenceWindow].Store(true)
	return &blocktreev1.OperationId{Session: n.session.id, Sequence: n.sequence}, n.session, nil
}

func (s *session) finish(id *blocktreev1.OperationId) {
	s.isRunning[id.Sequence%sequenceWindow].Store(false)
}
