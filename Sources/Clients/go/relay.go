// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"net"
	"path"
	"sort"
	"time"

	"example.org/blocktree/blocktreev1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

const (
	// relayCountMax is how many processes are asked for a tunnel in one dial.
	relayCountMax = 16
	relayTimeout  = 10 * time.Second
	offerLifetime = 30 * time.Second
	// tunnelPreamble and a token begin a connection to a relay.
	tunnelPreamble = "blktree\x01\x03"
	tokenByteCount = 32
)

// relays returns the known processes that can relay connections to a process, the best first.
func (c *Client) relays(target *process) []*process {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if target.isFixed || target.profile.isAnonymous() {
		return nil
	}
	var relays []*process
	home, ranks := path.Dir(target.path), map[*process]int{}
	for _, known := range c.processes {
		directory, isConnected := path.Dir(known.path), known.pool.isConnected()
		// Two processes of one directory must not wait for each other's dials.
		if known == target || !isWithin(home, directory) || directory == home && !isConnected {
			continue
		}
		relays = append(relays, known)
		if directory == home {
			// It is often behind the same router.
			ranks[known] = 2
		} else if !isConnected {
			ranks[known] = 1
		}
	}
	sort.Slice(relays, func(i, j int) bool { return ranks[relays[i]] < ranks[relays[j]] })
	if len(relays) > relayCountMax {
		relays = relays[:relayCountMax]
	}
	return relays
}

// dialTunnel returns a connection whose bytes a relay passes to and from the process at a path.
func dialTunnel(ctx context.Context, relay *process, target string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	identity, err := relay.profile.credential()
	if err != nil {
		return nil, err
	}
	request, err := newOffer(identity, target, time.Now())
	if err != nil {
		return nil, err
	}
	var asked peer.Peer
	answer, err := blocktreev1.NewLinkServiceClient(relay.connection(shortCall)).Connect(ctx, request, grpc.Peer(&asked))
	if err != nil {
		return nil, newError(err)
	}
	token := answer.GetRelay().GetToken()
	if len(token) != tokenByteCount || asked.Addr == nil {
		return nil, malformed("relay")
	}
	connection, err := (&net.Dialer{}).DialContext(ctx, "tcp", asked.Addr.String())
	if err != nil {
		return nil, err
	}
	if _, err := connection.Write(append([]byte(tunnelPreamble), token...)); err != nil {
		connection.Close()
		return nil, err
	}
	return connection, nil
}

// newOffer returns the signed request for a tunnel. ConnectRequest in the schema defines the encodings.
func newOffer(identity *tls.Certificate, target string, now time.Time) (*blocktreev1.ConnectRequest, error) {
	key, ok := identity.PrivateKey.(*ecdsa.PrivateKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("the profile has no P-256 key")
	}
	token := make([]byte, tokenByteCount)
	if _, err := rand.Read(token); err != nil {
		return nil, err
	}
	const addressCount, leafCount = 0, 1
	offer := canonical("blocktree/connection-offer", target, string(token))
	offer = binary.BigEndian.AppendUint64(offer, uint64(now.Add(offerLifetime).UnixMilli()))
	offer = binary.BigEndian.AppendUint32(offer, addressCount)

	signed := batchDigest("connection offer", leafCount, leafDigest(offer))
	r, s, err := ecdsa.Sign(rand.Reader, key, signed[:])
	if err != nil {
		return nil, err
	}
	// The version, the leaf's index and the number of leaves come first.
	signature := append([]byte{1, 0, 0, 0, leafCount}, r.FillBytes(make([]byte, 32))...)
	signature = append(signature, s.FillBytes(make([]byte, 32))...)
	return &blocktreev1.ConnectRequest{Offer: offer, Signature: signature, Certificates: identity.Certificate}, nil
}
