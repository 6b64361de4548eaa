// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"sort"
	"time"
)

const (
	trustFileName         = "trust.json"
	livesFileName         = "lives.json"
	trustFileByteCountMax = 8 << 20
)

// A trustFile is the content of trust.json and lives.json, which all clients of a profile share.
// Sources/Clients/README.md describes the formats.
type trustFile struct {
	trust *nodeTrust
	log   newsLog
}

type storedTrust struct {
	Answers    []storedTime `json:"answers,omitempty"`
	Checks     []storedTime `json:"checks,omitempty"`
	Nodes      []storedNode `json:"nodes,omitempty"`
	Redirects  []storedTime `json:"redirects,omitempty"`
	Statements [][]byte     `json:"statements,omitempty"`
	Warrants   [][]byte     `json:"warrants,omitempty"`
}

type storedNode struct {
	Credential []byte `json:"credential"`
	Generation uint64 `json:"generation"`
	Warrant    []byte `json:"warrant"`
}

type storedTime struct {
	Path string `json:"path"`
	Time int64  `json:"time"`
}

// lives holds the latest warrant of each recovered cluster, by directory.
type lives map[string]*warrant

// readCache decodes a file. It reports false if the file is missing or damaged.
func readCache(folder, name string, content any) bool {
	info, err := os.Stat(filepath.Join(folder, name))
	if err != nil || !info.Mode().IsRegular() || info.Size() > trustFileByteCountMax {
		return false
	}
	text, err := readSaved(folder, name)
	return err == nil && json.Unmarshal(text, content) == nil
}

func readLives(folder string, root *subject) lives {
	result, _ := readLivesIfReadable(folder, root)
	return result
}

// readLivesIfReadable reports false if the content is unknown. A file that is missing from its folder is empty.
func readLivesIfReadable(folder string, root *subject) (lives, bool) {
	var texts map[string]string
	result := lives{}
	if !readCache(folder, livesFileName, &texts) {
		_, fileError := os.Lstat(filepath.Join(folder, livesFileName))
		_, folderError := os.Stat(folder)
		return result, os.IsNotExist(fileError) && folderError == nil
	}
	for directory, text := range texts {
		// Old files name the root cluster by its generation.
		if directory == "1" {
			directory = "/"
		}
		data, _ := base64.StdEncoding.DecodeString(text)
		if one := verifyWarrant(data, root); one != nil && isClean(directory) {
			result.add(directory, one)
		}
	}
	return result, true
}

// add reports whether the warrant is new. A directory gets a later generation if its site is created again.
func (l lives) add(directory string, one *warrant) bool {
	known := l[directory]
	isNew := known == nil && len(l) < warrantCountMax ||
		known != nil && (one.generation > known.generation || one.generation == known.generation && one.supersedes(known))
	if isNew {
		l[directory] = one
	}
	return isNew
}

func (l lives) write(folder string) error {
	texts := map[string][]byte{}
	for directory, one := range l {
		texts[directory] = one.bytes
	}
	return replaceJSON(filepath.Join(folder, livesFileName), texts)
}

// readTrustFile reads whatever verifies. It gives up statements that were saved with other warrants than these.
func readTrustFile(folder string, root *subject, warrants lives) trustFile {
	f := trustFile{newNodeTrust(root), newNewsLog()}
	for _, one := range warrants {
		f.trust.learnWarrant(one)
	}
	var stored storedTrust
	if !readCache(folder, trustFileName, &stored) {
		return f
	}
	f.trust.learnNews(news{stored.Statements, stored.Warrants}, false)
	for _, entry := range lastOf(stored.Nodes, provenCountMax) {
		var id digest
		copy(id[:], entry.Warrant)
		if node := verifyNode(entry.Credential, entry.Generation, id, root); node != nil && len(entry.Warrant) == len(id) {
			f.trust.learnNode(node)
		}
	}
	f.log = newsLog{timesOf(stored.Answers), timesOf(stored.Redirects), timesOf(stored.Checks)}
	return f
}

// merge adds what a client has learned. It adds statements only if their warrants are those of the file.
func (f trustFile) merge(told news, nodes []*provenNode, log newsLog, now time.Time) {
	f.trust.learnNews(told, false)
	for _, node := range nodes {
		f.trust.learnNode(node)
	}
	f.log.merge(log, now)
	f.forgetVoidAnswers()
}

func (f trustFile) forgetVoidAnswers() {
	isVoid := map[string]bool{}
	for _, node := range f.trust.nodes {
		isVoid[node.path] = f.trust.standing(node) != verdictAccepted
	}
	for path := range f.log.answers {
		if isVoid[path] {
			delete(f.log.answers, path)
		}
	}
}

func (f trustFile) write(folder string) error {
	told := f.trust.news()
	stored := storedTrust{
		Answers: f.log.answers.stored(), Checks: f.log.checks.stored(), Redirects: f.log.redirects.stored(),
		Statements: told.statements, Warrants: told.warrants,
	}
	for _, node := range f.trust.nodes {
		stored.Nodes = append(stored.Nodes, storedNode{node.bytes, node.generation, node.warrant[:]})
	}
	return replaceJSON(filepath.Join(folder, trustFileName), stored)
}

func timesOf(stored []storedTime) pathTimes {
	times := pathTimes{}
	for _, entry := range firstOf(stored, timeCountMax) {
		if isClean(entry.Path) && entry.Time >= 0 {
			times[entry.Path] = entry.Time
		}
	}
	return times
}

func (p pathTimes) stored() (stored []storedTime) {
	for path, noted := range p {
		stored = append(stored, storedTime{path, noted})
	}
	sort.Slice(stored, func(i, j int) bool { return stored[i].Path < stored[j].Path })
	return stored
}
