// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"path"
	"sort"
	"strings"
	"time"
)

const (
	statementCountMax      = 1024
	statementsByteCountMax = 2 << 20
	warrantCountMax        = 1024
	provenCountMax         = 256
)

// A verdict says whether a node may get a call. The values are those of the shared test vectors.
type verdict string

const (
	verdictAccepted verdict = "accepted"
	verdictUnproven verdict = "unproven"
	verdictRevoked  verdict = "revoked"
	// Only a retired CA has certified the node.
	verdictRetired verdict = "retired"
	// The node belongs to an incarnation that has ended.
	verdictOutdated verdict = "outdated"
	// The credential lacks the service "filesystem".
	verdictKeyless verdict = "keyless"
	// A path of the call is outside the node's directory.
	verdictForeign verdict = "foreign"
)

// news are unverified statements, and the latest warrants that their sender knows.
type news struct{ statements, warrants [][]byte }

// A nodeTrust decides which node may get which call, by "Which node gets which call" in Sources/Clients/README.md. It
// performs no I/O.
type nodeTrust struct {
	root *subject
	// Only decides whether a node in the reset has ended.
	clock func() time.Time
	// By generation.
	warrants map[uint64]*warrant
	// The most important first.
	statements []*statement
	// The latest proof last.
	nodes []*provenNode
	// The reset with the highest serial, or nil.
	reset *authorityReset
	// The highest void serial of each path.
	revokedSerials map[string]uint64
}

func newNodeTrust(root *subject) *nodeTrust {
	return &nodeTrust{root: root, clock: time.Now, warrants: map[uint64]*warrant{}}
}

func (t *nodeTrust) verdict(call privacy, peer nodeKey) verdict {
	if call.level == unrestricted {
		return verdictAccepted
	}
	node := t.node(peer)
	if node == nil {
		if _, isRevoked := t.revokedSerials[peer.path]; call.level == operational && t.reset == nil && !isRevoked {
			return verdictAccepted
		}
		return verdictUnproven
	}
	switch standing := t.standing(node); {
	case standing != verdictAccepted || call.level == operational:
		return standing
	case t.isOutdated(node):
		return verdictOutdated
	case !contains(node.services, "filesystem"):
		return verdictKeyless
	case call.isForeignTo(path.Dir(peer.path)):
		return verdictForeign
	}
	return verdictAccepted
}

func (t *nodeTrust) node(key nodeKey) *provenNode {
	for _, node := range t.nodes {
		if node.nodeKey == key {
			return node
		}
	}
	return nil
}

// standing is verdictAccepted unless a statement makes the credential void.
func (t *nodeTrust) standing(node *provenNode) verdict {
	if serial, isRevoked := t.revokedSerials[node.path]; isRevoked && node.serial <= serial {
		return verdictRevoked
	} else if t.reset != nil && !t.reset.admits(node, t.clock()) {
		return verdictRetired
	}
	return verdictAccepted
}

func (t *nodeTrust) isOutdated(node *provenNode) bool {
	latest := t.warrants[node.generation]
	return latest != nil && latest.id != node.warrant
}

// isGone reports whether a statement or a warrant speaks against the node at a path, and no proof for it.
func (t *nodeTrust) isGone(path string) bool {
	_, isGone := t.revokedSerials[path]
	for _, node := range t.nodes {
		if node.path == path {
			if t.standing(node) == verdictAccepted && !t.isOutdated(node) {
				return false
			}
			isGone = true
		}
	}
	return isGone
}

func (t *nodeTrust) news() (result news) {
	for _, one := range t.statements {
		result.statements = append(result.statements, one.bytes)
	}
	for _, one := range t.warrants {
		result.warrants = append(result.warrants, one.bytes)
	}
	sort.Slice(result.warrants, func(i, j int) bool { return bytes.Compare(result.warrants[i], result.warrants[j]) < 0 })
	return result
}

// learnProof takes the answer of GetNodeProof, and returns nil unless it has the credential of the peer. The news
// counts in any case, because each part verifies itself.
func (t *nodeTrust) learnProof(credential []byte, generation uint64, told news, peer nodeKey) *provenNode {
	shown := t.learnNews(told, true)
	node := verifyNode(credential, generation, shown[generation].identity(), t.root)
	if node == nil || node.nodeKey != peer {
		return nil
	}
	t.learnNode(node)
	return node
}

// learnNode remembers a node. If its key has shown a higher serial in the same incarnation, that credential stays,
// unless a reset has made it void.
func (t *nodeTrust) learnNode(node *provenNode) {
	known := t.node(node.nodeKey)
	if known != nil && known.warrant == node.warrant && known.serial > node.serial &&
		t.standing(known) != verdictRetired {
		return
	}
	others := filter(t.nodes, func(one *provenNode) bool { return one != known })
	t.nodes = lastOf(append(others, node), provenCountMax)
}

// learnWarrant takes a warrant if it is later than the known one, and then gives up the statements of its cluster.
func (t *nodeTrust) learnWarrant(later *warrant) {
	known := t.warrants[later.generation]
	if later.supersedes(known) && (known != nil || len(t.warrants) < warrantCountMax) {
		t.warrants[later.generation] = later
		t.keep(filter(t.statements, func(one *statement) bool { return one.generation != later.generation }))
	}
}

// giveUpWarrant forgets a cluster's warrant, with its statements and the proofs of its nodes.
func (t *nodeTrust) giveUpWarrant(generation uint64) {
	delete(t.warrants, generation)
	t.nodes = filter(t.nodes, func(node *provenNode) bool { return node.generation != generation })
	t.keep(filter(t.statements, func(one *statement) bool { return one.generation != generation }))
}

// learnNews takes the statements of those clusters whose latest incarnation the sender knows, and returns the sender's
// warrants. Saved news must not adopt its warrants, which may have been given up since.
func (t *nodeTrust) learnNews(told news, adoptsWarrants bool) map[uint64]*warrant {
	shown := map[uint64]*warrant{}
	for _, data := range firstOf(told.warrants, warrantCountMax) {
		if one := verifyWarrant(data, t.root); one != nil && one.supersedes(shown[one.generation]) {
			if shown[one.generation] = one; adoptsWarrants {
				t.learnWarrant(one)
			}
		}
	}
	all, isKnown := t.statements, map[string]bool{}
	for _, one := range all {
		isKnown[string(one.bytes)] = true
	}
	for _, data := range firstOf(told.statements, statementCountMax) {
		if isKnown[string(data)] {
			continue
		}
		one := verifyStatement(data, t.root)
		if one == nil || shown[one.generation].identity() != t.warrants[one.generation].identity() ||
			!one.leadsTo(t.warrants[one.generation]) ||
			len(filter(all, func(other *statement) bool { return other.covers(one) })) > 0 {
			continue
		}
		all = append(filter(all, func(other *statement) bool { return !one.covers(other) }), one)
	}
	t.keep(all)
	return shown
}

// keep applies the limits. A site's CA or a retired one cannot displace the statements of those above.
func (t *nodeTrust) keep(all []*statement) {
	t.reset, t.statements, t.revokedSerials = nil, nil, map[string]uint64{}
	for _, one := range all {
		if one.reset != nil && (t.reset == nil || one.serial > t.reset.serial) {
			t.reset = one.reset
		}
	}
	all = filter(all, func(one *statement) bool {
		return one.reset != nil || t.reset == nil || !t.reset.retires(one.signer, one.revokedPath)
	})
	rank := func(one *statement) int {
		if one.reset != nil {
			return -1
		}
		return strings.Count(strings.TrimSuffix(one.signer.path, "/"), "/")
	}
	sort.Slice(all, func(i, j int) bool {
		if left, right := rank(all[i]), rank(all[j]); left != right {
			return left < right
		} else if all[i].serial != all[j].serial {
			return all[i].serial > all[j].serial
		}
		return bytes.Compare(all[i].id[:], all[j].id[:]) < 0
	})
	byteCount := 0
	for _, one := range firstOf(all, statementCountMax) {
		if byteCount += len(one.bytes); byteCount > statementsByteCountMax {
			break
		}
		t.statements = append(t.statements, one)
		if one.reset == nil && one.serial >= t.revokedSerials[one.revokedPath] {
			t.revokedSerials[one.revokedPath] = one.serial
		}
	}
}
