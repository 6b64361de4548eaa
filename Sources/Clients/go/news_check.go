// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"path"
	"sync"
	"time"
)

// streamCheckInterval is how often a client with open streams, but without new calls, looks whether a check is due.
const streamCheckInterval = 5 * time.Second

// newsChecks asks all known nodes of each cluster in use for their proofs, once a minute. A removed node does not know
// of its revocation, so only the other nodes can report it.
type newsChecks struct {
	// Ends when the client is closed.
	ctx   context.Context
	trust *knownTrust
	// Returns the known nodes of a directory.
	nodes func(directory string) []*process

	mutex       sync.Mutex
	directories map[string]*newsCheck
}

// A newsCheck is the last check of one directory.
type newsCheck struct {
	// By path.
	asked, failed, answered map[string]bool
	// Closed and replaced after each answer or failure.
	changed chan struct{}
	// When the client's first check began, and when a call last began to wait for answers.
	firstBegun, heldSince time.Time
	hasTimer              bool
}

func (c *newsCheck) reset() {
	c.asked, c.failed, c.answered = map[string]bool{}, map[string]bool{}, map[string]bool{}
}

// beforeCall begins a check beside a call if one is due. A private call waits while too few nodes have answered.
func (n *newsChecks) beforeCall(ctx context.Context, target *process, isPrivate bool) error {
	for {
		wait, changed := n.advance(target, isPrivate)
		if wait == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
			return newError(ctx.Err())
		}
	}
}

// advance asks the nodes that are due, and returns how long the call must wait.
func (n *newsChecks) advance(target *process, isPrivate bool) (wait time.Duration, changed <-chan struct{}) {
	directory, nodes := path.Dir(target.path), []*process{target}
	if !n.trust.isFixed {
		nodes = n.nodes(directory)
	}
	n.mutex.Lock()
	defer n.mutex.Unlock()
	check, now := n.directories[directory], time.Now()
	if check == nil {
		check = &newsCheck{changed: make(chan struct{})}
		check.reset()
		n.directories[directory] = check
	}
	// The steady clock stands still while the machine sleeps.
	heldSince := check.heldSince
	if age := now.Round(0).Sub(heldSince); age < 0 || age >= newsLifetime {
		heldSince = now
	}
	isDue := false
	n.trust.with(func() {
		if isDue = !n.trust.log.checks.isFresh(directory, now, memberInterval); isDue {
			n.trust.log.checks.set(directory, now.UnixMilli())
			check.reset()
		}
		if isPrivate {
			var pending []string
			for _, node := range nodes {
				// The log drops an answer if another node then shows that its sender is void.
				isVoid := check.answered[node.path] && !n.trust.log.answers.isFresh(node.path, now, newsLifetime)
				if !check.failed[node.path] && !isVoid {
					pending = append(pending, node.path)
				}
			}
			wait = n.trust.log.wait(target.path, pending, now.Sub(heldSince), now)
		}
	})
	if wait > 0 {
		check.heldSince = heldSince
	}
	for _, node := range nodes {
		if (isDue || wait > 0) && !check.asked[node.path] {
			if check.asked[node.path] = true; check.firstBegun.IsZero() {
				check.firstBegun = now
			}
			go n.ask(node, check)
		}
	}
	if !check.hasTimer {
		check.hasTimer = true
		time.AfterFunc(streamCheckInterval, func() { n.checkForStreams(directory, check) })
	}
	return wait, check.changed
}

func (n *newsChecks) ask(node *process, check *newsCheck) {
	ctx, cancel := context.WithTimeout(n.ctx, patience)
	defer cancel()
	err := node.pool.prove(ctx)
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if err != nil {
		check.failed[node.path] = true
	} else {
		check.answered[node.path] = true
	}
	close(check.changed)
	check.changed = make(chan struct{})
}

// checkForStreams keeps the checks going for watches and services, which make no further calls.
func (n *newsChecks) checkForStreams(directory string, check *newsCheck) {
	n.mutex.Lock()
	check.hasTimer = false
	n.mutex.Unlock()
	for _, node := range n.nodes(directory) {
		if n.ctx.Err() == nil && len(node.pool.longCalls) > 0 {
			n.advance(node, false)
		}
	}
}

// awaitFirst gives the client's first check of a directory a moment to finish, because the program may end right after
// its operation.
func (n *newsChecks) awaitFirst(ctx context.Context, directory string) {
	for ctx.Err() == nil {
		n.mutex.Lock()
		check := n.directories[directory]
		if check == nil || len(check.answered) >= 2 || len(check.answered)+len(check.failed) >= len(check.asked) ||
			time.Since(check.firstBegun) >= memberWaitMax {
			n.mutex.Unlock()
			return
		}
		changed, wait := check.changed, memberWaitMax-time.Since(check.firstBegun)
		n.mutex.Unlock()
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}
