// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"errors"
	"path"
	"sync"
	"time"
)

// Client calls a domain. It is ready for use without any initialization, from several goroutines at once, and must not
// be copied after its first use. It reads the profile and connects when an operation needs that.
//
// An operation ends when its context does. If the context has no deadline, the operation fails after it has waited for
// half a minute for a process that can perform it.
type Client struct {
	// Profile is the folder that btnode setup, btrpc setup or btrpc user add made. If it is empty, the client uses the
	// folder in $BLOCKTREE_PROFILE, and otherwise the same as btrpc, ~/.config/blocktree.
	Profile string
	// Processes are the processes to begin with, in place of those in the profile. The client dials them at no other
	// addresses. So it can use a port that btrpc forward has opened.
	Processes []Process

	mutex   sync.Mutex
	profile *profile
	// Both are nil if the caller has chosen the processes, and finder also without a DNS name.
	memory *memory
	finder *dnsFinder
	trust  *knownTrust
	checks *newsChecks
	// By path.
	processes map[string]*process
	// By directory.
	clusters map[string]*cluster
	// The processes that redirects of foreign calls have named, by directory. They need not serve files.
	scopes map[string]*cluster
	// The clusters of the processes to begin with.
	home       []*cluster
	background context.Context
	stop       context.CancelFunc
	// Running operations still use the other fields after Close.
	isClosed bool
}

// Close ends all connections. Operations that are under way fail, and locks are lost. The client can be used again, and
// connects anew.
func (c *Client) Close() error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.profile == nil {
		return nil
	}
	c.stop()
	for _, process := range c.processes {
		process.pool.close()
	}
	c.trust.close()
	c.isClosed = true
	return nil
}

// begin reads the profile when the client is used for the first time.
func (c *Client) begin() error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.profile != nil && !c.isClosed {
		return nil
	}
	folder := c.Profile
	if folder == "" {
		var err error
		if folder, err = defaultProfile(); err != nil {
			return newProfileError(folder, err)
		}
	}
	profile, err := readProfile(folder)
	if err != nil {
		return newProfileError(folder, err)
	}
	if _, err := profile.credential(); err != nil {
		return err
	}
	starting := c.Processes
	c.memory, c.finder = nil, nil
	if len(starting) == 0 {
		c.memory = newMemory(profile)
		starting = c.memory.startingProcesses()
		if profile.dns != "" {
			c.finder = &dnsFinder{profile: profile, turn: make(chan struct{}, 1)}
		}
	}
	if len(starting) == 0 && c.finder == nil {
		return newProfileError(folder, errors.New("profile.json names no node"))
	}
	c.profile, c.home, c.isClosed = profile, nil, false
	c.background, c.stop = context.WithCancel(context.Background())
	c.trust = newKnownTrust(profile, len(c.Processes) > 0)
	c.checks = &newsChecks{ctx: c.background, trust: c.trust, nodes: c.nodesIn, directories: map[string]*newsCheck{}}
	c.processes, c.clusters, c.scopes = map[string]*process{}, map[string]*cluster{}, map[string]*cluster{}
	for _, one := range starting {
		cluster := c.cluster(path.Dir(one.Path))
		if !cluster.isHome {
			cluster.isHome = true
			c.home = append(c.home, cluster)
		}
		process := c.process(one)
		process.isFixed = len(c.Processes) > 0
		cluster.add(process)
	}
	if len(c.home) == 0 {
		// DNS will name a process.
		c.home = []*cluster{c.cluster("/")}
		c.home[0].isHome = true
	}
	return nil
}

// cluster returns the cluster of a directory. The caller holds the mutex.
func (c *Client) cluster(directory string) *cluster {
	known := c.clusters[directory]
	if known == nil {
		known = newCluster(directory)
		c.clusters[directory] = known
	}
	return known
}

// clusterOf returns the cluster of the directory of a process.
func (c *Client) clusterOf(process *process) *cluster {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.cluster(path.Dir(process.path))
}

// process returns the process at a path, which may have told new addresses. The caller holds the mutex.
func (c *Client) process(description Process) *process {
	known := c.processes[description.Path]
	if known == nil {
		known = &process{path: description.Path, profile: c.profile, relays: c.relays, trust: c.trust, checks: c.checks}
		if c.memory != nil && c.memory.directories[path.Dir(known.path)] {
			known.memory = c.memory
		}
		known.pool = newConnectionPool(known.connect, c.profile.isAnonymous())
		known.pool.isClosed = c.isClosed
		c.processes[description.Path] = known
	}
	known.learn(description.Addresses)
	return known
}

// nodesIn returns all known nodes of a directory, including those that only Find has named.
func (c *Client) nodesIn(directory string) (nodes []*process) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for name, known := range c.processes {
		if path.Dir(name) == directory {
			nodes = append(nodes, known)
		}
	}
	return nodes
}

// learn notes processes of a directory, and returns its cluster.
func (c *Client) learn(directory string, processes []Process, lifetime time.Duration) *cluster {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	cluster := c.cluster(directory)
	for _, one := range processes {
		if path.Dir(one.Path) == directory {
			cluster.add(c.process(one))
		}
	}
	cluster.remember(lifetime)
	cluster.setWithdrawn(false)
	return cluster
}

// learnScope replaces the processes that take the foreign calls of a directory.
func (c *Client) learnScope(directory string, processes []Process) *cluster {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	scope := &cluster{directory: directory, isScope: true}
	for _, one := range processes {
		scope.add(c.process(one))
	}
	c.scopes[directory] = scope
	return scope
}

// scope returns the last result of learnScope for a directory, or nil.
func (c *Client) scope(directory string) *cluster {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.scopes[directory]
}

// route returns the deepest known cluster at or above a path.
func (c *Client) route(to string) *cluster {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for directory := path.Clean("/" + to); ; directory = path.Dir(directory) {
		if known := c.clusters[directory]; known != nil && known.isKnown() {
			return known
		}
		if directory == "/" {
			return c.home[0]
		}
	}
}
