// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"crypto/x509"
	"encoding/json"
	"math/rand"
	"os"
	"path"
	"path/filepath"
	"testing"
	"time"
)

type trustVectors struct {
	Root  []byte
	Bytes map[string][]byte
	Cases []struct {
		Name, Service, Method, Peer, Key string
		Verdict                          verdict
		Paths                            []string
		Lives                            *[]string
		Proofs                           []struct {
			Path, Key, Credential string
			Generation            uint64
			Statements, Warrants  []string
		}
	}
	Waits []struct {
		Name, Node        string
		Known, Failed     []string
		Answers           pathTimes
		Redirect          *int64
		Waited, Now, Wait int64
	}
}

func readVectors(t *testing.T) (vectors trustVectors, root *subject) {
	// The package's folder may be a symbolic link, so the system must resolve "..".
	text, err := os.ReadFile("../../../Tests/System/Clients/trust-vectors.json")
	must(t, err)
	must(t, json.Unmarshal(text, &vectors))
	certificate, err := x509.ParseCertificate(vectors.Root)
	must(t, err)
	root, err = newRootSubject(certificate)
	must(t, err)
	return vectors, root
}

func TestVerdictsOfTheSharedVectors(t *testing.T) {
	vectors, root := readVectors(t)
	all := func(names []string) (list [][]byte) {
		for _, name := range names {
			list = append(list, vectors.Bytes[name])
		}
		return list
	}
	key := func(path, name string) nodeKey { return nodeKey{path, *(*digest)(vectors.Bytes[name])} }
	for _, item := range vectors.Cases {
		trust := newNodeTrust(root)
		for _, proof := range item.Proofs {
			told := news{all(proof.Statements), all(proof.Warrants)}
			trust.learnProof(vectors.Bytes[proof.Credential], proof.Generation, told, key(proof.Path, proof.Key))
		}
		if item.Lives != nil {
			folder, warrants := t.TempDir(), lives{}
			must(t, trustFile{trust, newNewsLog()}.write(folder))
			for _, name := range *item.Lives {
				warrants["/"+name] = verifyWarrant(vectors.Bytes[name], root)
			}
			must(t, warrants.write(folder))
			trust = readTrustFile(folder, root, readLives(folder, root)).trust
		}
		call := privacyOf("/"+item.Service+"/"+item.Method, item.Paths, path.Dir(item.Peer))
		if found := trust.verdict(call, key(item.Peer, item.Key)); found != item.Verdict {
			t.Errorf("%s: %s instead of %s", item.Name, found, item.Verdict)
		}
	}
}

func TestWaitsOfTheSharedVectors(t *testing.T) {
	vectors, _ := readVectors(t)
	for _, item := range vectors.Waits {
		log := newsLog{answers: item.Answers, redirects: pathTimes{}}
		if item.Redirect != nil {
			log.redirects[path.Dir(item.Node)] = *item.Redirect
		}
		pending := filter(item.Known, func(node string) bool { return !contains(item.Failed, node) })
		wait := log.wait(item.Node, pending, time.Duration(item.Waited)*time.Millisecond, time.UnixMilli(item.Now))
		if wait.Milliseconds() != item.Wait {
			t.Errorf("%s: %v instead of %d ms", item.Name, wait, item.Wait)
		}
	}
}

func TestDamagedEncodingsDoNotVerify(t *testing.T) {
	vectors, root := readVectors(t)
	for name, verifies := range map[string]func([]byte) bool{
		"n1":            func(data []byte) bool { return verifyNode(data, 1, digest{}, root) != nil },
		"revoked":       func(data []byte) bool { return verifyStatement(data, root) != nil },
		"listing reset": func(data []byte) bool { return verifyStatement(data, root) != nil },
		"2":             func(data []byte) bool { return verifyWarrant(data, root) != nil },
	} {
		random, whole := rand.New(rand.NewSource(1)), vectors.Bytes[name]
		if file := decodeCredential(whole); file != nil {
			whole = file.bytes
		}
		if !verifies(whole) {
			t.Errorf("%s does not verify", name)
		}
		for i := 0; i < 300; i++ {
			changed, index := append([]byte(nil), whole...), random.Intn(len(whole))
			if changed[index] ^= byte(1 + random.Intn(255)); verifies(changed) || verifies(whole[:index]) {
				t.Errorf("%s verifies with damage at %d", name, index)
			}
		}
	}
}

func TestDamagedTrustFilesCountAsEmpty(t *testing.T) {
	_, root := readVectors(t)
	for _, text := range []string{"", "null", "[]", `{"nodes":[{}],"statements":[""],"answers":[{}],"/":"AA"}`, `{"/":"?"}`} {
		folder := t.TempDir()
		for _, name := range []string{trustFileName, livesFileName} {
			must(t, os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600))
		}
		file := readTrustFile(folder, root, readLives(folder, root))
		if len(file.trust.nodes)+len(file.trust.statements)+len(file.trust.warrants)+len(file.log.answers) > 0 {
			t.Errorf("%q has content", text)
		}
	}
}
