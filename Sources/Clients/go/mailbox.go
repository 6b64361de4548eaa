// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"sync/atomic"
	"time"

	"example.org/blocktree/blocktreev1"
)

const (
	// waitingCountMax is how many messages that want no answer wait for a service.
	waitingCountMax = 256
	// mailboxWait is how long a full mailbox slows senders down before it refuses their messages.
	mailboxWait = time.Second
	// handlerGrace is how long a service that stops waits for one handler, before it cancels the handlers' context.
	handlerGrace = 10 * time.Second
)

// A mailbox holds the messages without an answer that a service has confirmed. One goroutine adds to it.
type mailbox struct {
	messages chan *blocktreev1.Message
	// Whether the last message was refused. Further ones then do not wait, so that calls behind them get through.
	isStalled bool
	// Ends the service, and waits until all messages are handled.
	close func()
}

// newMailbox handles messages in order, across connections. Their senders were told that they have arrived, so the
// handlers' context outlasts that of the service.
func newMailbox(ctx context.Context, handle Handler) *mailbox {
	serving, stop := context.WithCancel(ctx)
	handling, cancel := context.WithCancel(detachedContext{context.Background(), ctx})
	messages, done := make(chan *blocktreev1.Message, waitingCountMax), make(chan struct{})
	var handledCount atomic.Int64
	go func() {
		defer close(done)
		defer cancel()
		for message := range messages {
			_, _ = handle(handling, newMessage(message))
			handledCount.Add(1)
		}
	}()
	go func() {
		defer cancel()
		<-serving.Done()
		for count := int64(-1); count != handledCount.Load() && handling.Err() == nil; sleep(handling, handlerGrace) {
			count = handledCount.Load()
		}
	}()
	return &mailbox{messages: messages, close: func() {
		stop()
		close(messages)
		<-done
	}}
}

// A detachedContext has only the values of another context, like context.WithoutCancel of Go 1.21.
type detachedContext struct {
	context.Context
	values context.Context
}

func (c detachedContext) Value(key any) any { return c.values.Value(key) }

// add takes a message or refuses it, and returns the confirmation for the process.
func (m *mailbox) add(message *blocktreev1.Message) *blocktreev1.Replies {
	var timeout <-chan time.Time
	if len(m.messages) == cap(m.messages) {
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
