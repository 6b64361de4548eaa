// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	defaultPort    = 7777
	targetCountMax = 16
	lookupTimeout  = 15 * time.Second
	// lookupInterval is how long operations share the result of a lookup.
	lookupInterval = 2 * time.Second
)

// A dnsFinder finds processes of the root directory by the domain's DNS name. The answers are not trusted.
type dnsFinder struct {
	profile *profile
	// Holds a value during a lookup, and guards the fields below.
	turn    chan struct{}
	found   []Process
	expires time.Time
}

// find returns the process that answers first, if any. It knows the other ones.
func (f *dnsFinder) find(ctx context.Context) []Process {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return nil
	}
	if time.Now().After(f.expires) {
		f.found = f.lookUp(ctx)
		f.expires = time.Now().Add(lookupInterval)
	}
	return f.found
}

func (f *dnsFinder) lookUp(ctx context.Context) (found []Process) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resolver, name := newResolver(), strings.TrimSuffix(f.profile.dns, ".")+"."
	_, targets, _ := resolver.LookupSRV(ctx, "blocktree", "tcp", name)
	if len(targets) == 0 {
		targets = []*net.SRV{{Target: name, Port: defaultPort}}
	}
	var probes sync.WaitGroup
	var first sync.Once
	for i := 0; i < len(targets) && i < targetCountMax; i++ {
		hosts, _ := resolver.LookupHost(ctx, targets[i].Target)
		for j := 0; j < len(hosts) && j < addressCountMax; j++ {
			address := net.JoinHostPort(hosts[j], strconv.Itoa(int(targets[i].Port)))
			probes.Add(1)
			go func() {
				defer probes.Done()
				if process, err := f.identify(ctx, address); err == nil {
					first.Do(func() { found = []Process{{Path: process, Addresses: []string{address}}} })
					cancel()
				}
			}()
		}
	}
	probes.Wait()
	return found
}

// identify returns the path of the root directory's process at an address.
func (f *dnsFinder) identify(ctx context.Context, address string) (process string, err error) {
	verify := func(state tls.ConnectionState) error {
		leaf := state.PeerCertificates[0]
		if len(leaf.URIs) != 1 || !isClean(leaf.URIs[0].Path) || path.Dir(leaf.URIs[0].Path) != "/" {
			return errors.New("not a node of the root directory")
		}
		process = leaf.URIs[0].Path
		options := x509.VerifyOptions{
			Roots: f.profile.roots, Intermediates: x509.NewCertPool(), DNSName: tlsName(f.profile.domain, process),
		}
		for _, issuer := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(issuer)
		}
		_, err := leaf.Verify(options)
		return err
	}
	dialer := tls.Dialer{
		NetDialer: &net.Dialer{Timeout: dialTimeout},
		// The name is not known yet, so verify replaces the usual check.
		Config: &tls.Config{
			InsecureSkipVerify: true, VerifyConnection: verify, MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"},
		},
	}
	connection, err := dialer.DialContext(ctx, "tcp", address)
	if err == nil {
		connection.Close()
	}
	return process, err
}

// newResolver asks the servers in $BLOCKTREE_DNS_SERVERS in turn, or else those of the system.
func newResolver() *net.Resolver {
	servers := strings.Fields(strings.ReplaceAll(os.Getenv("BLOCKTREE_DNS_SERVERS"), ",", " "))
	if len(servers) == 0 {
		return net.DefaultResolver
	}
	var count atomic.Uint32
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, servers[(count.Add(1)-1)%uint32(len(servers))])
	}}
}
