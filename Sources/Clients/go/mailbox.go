// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"time"

	"example.org/blocktree/blocktreev1"
)

const (
	// waitingCountMax is how many messages that want no answer wait for a service.
	waitingCountMax = 256
	// mailboxWait is how long a full mailbox slows senders down before it refuses their messages.
	mailboxWait = time.Second
)

// A mailbox holds the messages without an answer that a service has confirmed. One goroutine adds to it.
type mailbox struct {
	messages chan *blocktreev1.Message
	// Whether the process understands refusals. Earlier releases do not.
	canRefuse bool
	// Whether the last message was refused. Further ones then do not wait, so that calls behind them get through.
	isStalled bool
}

// add takes a message or refuses it, and returns the confirmation for the process.
func (m *mailbox) add(message *blocktreev1.Message) *blocktreev1.Replies {
	var timeout <-chan time.Time
	if m.canRefuse && len(m.messages) == cap(m.messages) {
		if m.isStalled {
			return &blocktreev1.Replies{Refused: 1}
		}
		timeout = time.After(mailboxWait)
	}
	select {
	case m.messages <- message:
		m.isStalled = false
		return &blocktreev1.Replies{Received: 1}
	case <-timeout:
		m.isStalled = true
		return &blocktreev1.Replies{Refused: 1}
	}
}
