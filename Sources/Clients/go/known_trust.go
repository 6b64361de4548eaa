// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"bytes"
	"net"
	"path"
	"sync"
	"time"

	"example.org/blocktree/blocktreev1"
)

// A knownTrust is what one client knows about nodes. It keeps that in the profile, or only in memory if it cannot
// write there.
type knownTrust struct {
	folder string
	// Whether the program has named the nodes. They may be those of a test restore, so their warrants are not saved, and
	// their answers do not count for other programs.
	isFixed bool

	mutex sync.Mutex
	trustFile
	// The open connections.
	links map[net.Conn]nodeKey
	// The nodes that have got private calls.
	inUse map[nodeKey]bool
	// The ids of the warrants that have been in lives.json.
	savedWarrants map[digest]bool

	saving     sync.Mutex
	isWritable bool
}

func newKnownTrust(profile *profile, isFixed bool) *knownTrust {
	warrants := readLives(profile.folder, profile.root)
	k := &knownTrust{
		folder: profile.folder, isFixed: isFixed, isWritable: isOwnWritableFolder(profile.folder),
		trustFile: readTrustFile(profile.folder, profile.root, warrants),
		links:     map[net.Conn]nodeKey{}, inUse: map[nodeKey]bool{}, savedWarrants: map[digest]bool{},
	}
	k.noteSaved(warrants)
	if isFixed {
		k.log = newNewsLog()
	}
	return k
}

func (k *knownTrust) with(body func()) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	body()
}

// admit decides about a call that is about to be sent.
func (k *knownTrust) admit(call privacy, peer nodeKey) verdict {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	result := k.trust.verdict(call, peer)
	if result == verdictAccepted && call.level == confidential {
		k.inUse[peer] = true
	}
	return result
}

func (k *knownTrust) isGone(path string) (isGone bool) {
	k.with(func() { isGone = k.trust.isGone(path) })
	return isGone
}

// noteRedirect notes that an accepted node above has redirected to a directory.
func (k *knownTrust) noteRedirect(directory string) {
	k.with(func() { k.log.redirects.set(directory, time.Now().UnixMilli()) })
}

// noteSaved notes the content of lives.json. The caller holds the mutex.
func (k *knownTrust) noteSaved(warrants lives) {
	for _, one := range warrants {
		k.savedWarrants[one.id] = true
	}
}

// giveUpDeletedWarrant drops the warrant that a proof lacks, if the user has deleted it from lives.json.
func (k *knownTrust) giveUpDeletedWarrant(proof *blocktreev1.GetNodeProofResponse) {
	var held *warrant
	k.with(func() {
		if one := k.trust.warrants[proof.Generation]; one != nil && k.savedWarrants[one.id] {
			held = one
		}
	})
	isHeld := func(data []byte) bool { return bytes.Equal(data, held.bytes) }
	if held == nil || len(filter(proof.GetNews().GetWarrants(), isHeld)) > 0 {
		return
	}
	warrants, isReadable := readLivesIfReadable(k.folder, k.trust.root)
	var saved *warrant
	for _, one := range warrants {
		if one.generation == held.generation && one.supersedes(saved) {
			saved = one
		}
	}
	k.with(func() {
		if !isReadable || k.trust.warrants[held.generation] != held || saved != nil && saved.id == held.id {
			return
		}
		k.noteSaved(warrants)
		k.trust.giveUpWarrant(held.generation)
		if saved != nil {
			k.trust.learnWarrant(saved)
		}
	})
}

// learn takes and saves a proof. It returns verdictUnproven for a bad credential, and otherwise the node's standing.
func (k *knownTrust) learn(proof *blocktreev1.GetNodeProofResponse, peer nodeKey) verdict {
	result, directory := verdictUnproven, path.Dir(peer.path)
	var shown *warrant
	k.giveUpDeletedWarrant(proof)
	k.with(func() {
		told := news{proof.GetNews().GetStatements(), proof.GetNews().GetWarrants()}
		if node := k.trust.learnProof(proof.Credential, proof.Generation, told, peer); node != nil {
			if result = k.trust.verdict(privacy{level: operational}, peer); result == verdictAccepted {
				k.log.answers.set(peer.path, time.Now().UnixMilli())
			}
			// Only the root cluster has generation 1.
			if !k.isFixed && !k.trust.isOutdated(node) && (directory == "/") == (node.generation == 1) {
				shown = k.trust.warrants[node.generation]
			}
		}
		k.leaveVoidNodes()
	})
	k.save(directory, shown)
	return result
}

// leaveVoidNodes ends the running calls at nodes that are refused by now. The caller holds the mutex.
func (k *knownTrust) leaveVoidNodes() {
	k.forgetVoidAnswers()
	for peer := range k.inUse {
		if result := k.trust.verdict(privacy{level: confidential}, peer); result == verdictAccepted {
			continue
		} else if result != verdictUnproven {
			for link, key := range k.links {
				if key == peer {
					link.Close()
				}
			}
		}
		delete(k.inUse, peer)
	}
}

// save merges the client's state with the profile's. shown is the warrant of a directory's cluster, or nil. The files
// are caches, so a failure is not an error.
func (k *knownTrust) save(directory string, shown *warrant) {
	k.saving.Lock()
	defer k.saving.Unlock()
	if !k.isWritable {
		return
	}
	unlock, err := lockFolder(k.folder)
	if err != nil {
		return
	}
	defer unlock()
	warrants := readLives(k.folder, k.trust.root)
	if shown != nil && warrants.add(directory, shown) && warrants.write(k.folder) != nil {
		return
	}
	file, log := readTrustFile(k.folder, k.trust.root, warrants), newNewsLog()
	var told news
	var nodes []*provenNode
	k.with(func() {
		k.noteSaved(warrants)
		k.trust.learnNews(file.trust.news(), false)
		k.leaveVoidNodes()
		if told, nodes = k.trust.news(), k.trust.nodes; !k.isFixed {
			log.merge(k.log, time.Now())
		}
	})
	file.merge(told, nodes, log, time.Now())
	_ = file.write(k.folder)
}

// close waits for a running save, and prevents further ones.
func (k *knownTrust) close() {
	k.saving.Lock()
	defer k.saving.Unlock()
	k.isWritable = false
}
