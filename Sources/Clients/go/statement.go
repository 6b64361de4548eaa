// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"crypto/sha256"
	"path"
	"reflect"
	"time"
)

const (
	statementByteCountMax = 512 << 10
	warrantByteCountMax   = 16 << 10
	resetCountMax         = 4096
	revocationKind        = 1
	resetKind             = 2
)

// A warrant begins a new incarnation of a recovered cluster. Nil stands for the first incarnation.
type warrant struct {
	bytes                                 []byte
	id                                    digest
	generation, incarnation, member, time uint64
}

// verifyWarrant returns nil unless the root key has signed the warrant.
func verifyWarrant(data []byte, root *subject) *warrant {
	file := newDecoder(data, "blocktree/recovery-warrant-file")
	order, signature := file.sized(), file.sized()
	d := newDecoder(order, "blocktree/recovery-warrant")
	domain, _ := d.uri()
	w := &warrant{bytes: data, id: sha256.Sum256(order)}
	w.generation, w.incarnation, w.member, w.time = d.number(8), d.number(8), d.number(8), d.number(8)
	if len(data) > warrantByteCountMax || !file.isComplete() || !d.isComplete() || domain != root.domain ||
		w.generation == 0 || w.incarnation < 2 || w.member == 0 ||
		!isSigned(order, signature, "recovery warrant", root.key) {
		return nil
	}
	return w
}

func (w *warrant) identity() digest {
	if w == nil {
		return digest{}
	}
	return w.id
}

func (w *warrant) supersedes(other *warrant) bool {
	switch {
	case other == nil:
		return true
	case w.incarnation != other.incarnation:
		return w.incarnation > other.incarnation
	case w.time != other.time:
		return w.time > other.time
	}
	return w.member > other.member
}

// A statement is a verified revocation or CA reset.
type statement struct {
	bytes  []byte
	id     digest
	signer *subject
	// The cluster that stores it, at the time of signing.
	generation, incarnation uint64
	warrant                 digest
	serial                  uint64
	// Exactly one is set.
	revokedPath string
	reset       *authorityReset
}

// verifyStatement returns nil unless the signer has the right to make the statement.
func verifyStatement(data []byte, root *subject) *statement {
	file := newDecoder(data, "blocktree/trust-statement-file")
	body, signature, chain := file.sized(), file.sized(), file.sized()
	if len(data) > statementByteCountMax || !file.isComplete() {
		return nil
	}
	s := &statement{bytes: data, signer: root}
	if len(chain) > 0 {
		s.signer = verifyChain(chain, root)
	}
	d := newDecoder(body, "blocktree/trust-statement")
	d.require(d.digest() == root.keyIDs[0])
	s.generation, s.incarnation, s.warrant = d.number(8), d.number(8), d.digest()
	d.require(s.generation > 0 && s.incarnation > 0 && (s.incarnation == 1) == (s.warrant == digest{}))
	if kind := d.number(1); kind == revocationKind {
		s.revokedPath, s.serial = d.path(), d.number(8)
		d.require(s.signer.isAuthorityFor(s.revokedPath))
	} else {
		d.require(kind == resetKind && s.signer == root && s.generation == 1)
		s.reset = decodeReset(d)
		s.serial = s.reset.serial
	}
	if !d.isComplete() || !isSigned(body, signature, "trust statement", s.signer.key) {
		return nil
	}
	s.id = sha256.Sum256(append(body, s.signer.keyIDs[0][:]...))
	return s
}

// leadsTo reports whether a warrant's incarnation is that of the statement, or can have followed it.
func (s *statement) leadsTo(present *warrant) bool {
	if present == nil {
		return s.incarnation == 1
	}
	return s.incarnation < present.incarnation || s.incarnation == present.incarnation && s.warrant == present.id
}

// covers reports whether other adds nothing to s, whatever becomes known later.
func (s *statement) covers(other *statement) bool {
	return s.revokedPath == other.revokedPath && s.generation == other.generation && s.serial >= other.serial &&
		reflect.DeepEqual(s.signer.keyIDs, other.signer.keyIDs)
}

// An authorityReset retires all CAs but one, and lists the nodes that stay valid.
type authorityReset struct {
	serial    uint64
	authority digest
	nodes     []listedNode
	// The reset does not apply in their subdirectories.
	unlistedSites []string
}

type listedNode struct {
	nodeKey
	services []string
	// When its stored certificates end, in milliseconds since 1970.
	end uint64
}

func decodeReset(d *decoder) *authorityReset {
	r := &authorityReset{serial: d.number(8), authority: d.digest()}
	for count := d.count(resetCountMax); count > 0; count-- {
		r.nodes = append(r.nodes, listedNode{nodeKey{d.path(), d.digest()}, d.list(serviceCountMax), d.number(8)})
	}
	for count := d.count(resetCountMax); count > 0; count-- {
		r.unlistedSites = append(r.unlistedSites, d.path())
	}
	return r
}

func (r *authorityReset) appliesTo(node string) bool {
	for _, site := range r.unlistedSites {
		if isBelow(path.Dir(node), site) {
			return false
		}
	}
	return true
}

// retires reports whether a CA has lost its right to revoke the node at a path.
func (r *authorityReset) retires(signer *subject, node string) bool {
	return signer.issuer != nil && !contains(signer.keyIDs, r.authority) && r.appliesTo(node)
}

func (r *authorityReset) admits(node *provenNode, now time.Time) bool {
	isByRoot := node.signer.issuer == nil
	if !r.appliesTo(node.path) || contains(node.signer.keyIDs, r.authority) || isByRoot && node.serial > r.serial {
		return true
	}
	for _, listed := range r.nodes {
		isListed := listed.nodeKey == node.nodeKey && (isByRoot || uint64(now.UnixMilli()) <= listed.end)
		for _, service := range node.services {
			isListed = isListed && contains(listed.services, service)
		}
		if isListed {
			return true
		}
	}
	return false
}
