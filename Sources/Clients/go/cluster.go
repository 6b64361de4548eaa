// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"sync"
	"time"
)

// memberInterval is how long the client waits before it asks a cluster again who its members are.
const memberInterval = time.Minute

// A cluster is the processes of one directory, as far as the client knows them.
type cluster struct {
	directory string
	// Whether the client begins here.
	isHome bool
	// Whether it is in Client.scopes.
	isScope   bool
	numbering numbering

	mutex sync.Mutex
	// In the order in which they are asked: the one that served last comes first.
	processes []*process
	// Until when operations on paths at or below the directory begin here.
	knownUntil time.Time
	learned    time.Time
	// Whether a cluster above serves the directory now. Then even a home is skipped, until a redirect names it.
	isWithdrawn bool
}

func newCluster(directory string) *cluster {
	return &cluster{directory: directory, numbering: newNumbering()}
}

func (c *cluster) add(process *process) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, known := range c.processes {
		if known == process {
			return
		}
	}
	c.processes = append(c.processes, process)
}

// prefer has a process asked first from now on.
func (c *cluster) prefer(process *process) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for i, known := range c.processes {
		if known == process {
			copy(c.processes[1:i+1], c.processes[:i])
			c.processes[0] = process
			return
		}
	}
}

// postpone has a process asked last from now on.
func (c *cluster) postpone(process *process) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for i, known := range c.processes {
		if known == process {
			c.processes = append(append(c.processes[:i], c.processes[i+1:]...), process)
			return
		}
	}
}

// unasked returns the processes that were not asked yet, in order.
func (c *cluster) unasked(asked map[*process]bool) (processes []*process) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for _, process := range c.processes {
		if !asked[process] {
			processes = append(processes, process)
		}
	}
	return processes
}

func (c *cluster) all() []*process {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return append([]*process(nil), c.processes...)
}

func (c *cluster) remember(lifetime time.Duration) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.knownUntil = time.Now().Add(lifetime)
}

func (c *cluster) setWithdrawn(isWithdrawn bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.isWithdrawn = isWithdrawn
}

func (c *cluster) isKnown() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return !c.isWithdrawn && (c.isHome || time.Now().Before(c.knownUntil))
}

// mustLearn reports whether to ask for the members now.
func (c *cluster) mustLearn() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.isScope || time.Since(c.learned) < memberInterval {
		return false
	}
	c.learned = time.Now()
	return true
}
